// The entry point for service workers. It must not import MQTT.js: a worker that connects would evict its page.

import { Inbox } from '../inbox.js';
import type { Profile } from '../profile.js';
import { type Handlers, warn } from '../receiver.js';
import type { Store } from '../store.js';
import { indexedDbStore } from './indexed-db-store.js';
import { type DisplayOptions, Notifier, type Shown, shownIn } from './notifier.js';
import { subscribe } from './subscription.js';

export { indexedDbStore };

declare const self: ServiceWorkerGlobalScope;

export interface WorkerOptions extends Partial<Handlers>, DisplayOptions, Profile {
  /** The store of the page's `Terminal`. The default is `indexedDbStore()`. */
  store?: Store;
  /** Called for a click on a notification, instead of opening its link. */
  onClick?(push: Shown, action: string): unknown;
}

/** Shows and reports wakes, opens links, and keeps the subscription current. Call it at the top level of the worker. */
export function handleWakes(options: WorkerOptions = {}): Inbox {
  const store = options.store ?? indexedDbStore();
  const notifier = new Notifier(self.registration, store, options);
  const inbox = new Inbox(store, notifier);
  const finish = (event: ExtendableEvent, work: Promise<unknown>): void =>
    event.waitUntil(work.catch((error) => warn(options, error)));

  // A browser with declarative Web Push passes a notification instead of the data.
  async function wake({ data, notification }: PushEvent & { notification?: Notification | null }): Promise<void> {
    const declared = notification && shownIn(notification);
    if (declared) notifier.declared.add(declared.id);
    try {
      const body = declared ? JSON.stringify(declared) : (data?.text() ?? '');
      // Showing another notification during this event would suppress the declared one.
      const alone = Boolean(declared);
      const fetched = await inbox.wake(body, (signal) => notifier.showPlaceholder(signal), { alone });
      // Those that are left stand for pushes that were recalled or have expired.
      if (fetched && !alone) await notifier.closePlaceholders();
      if (fetched) await inbox.setProfile(options).catch((error) => warn(options, error));
    } finally {
      if (declared) notifier.declared.delete(declared.id);
    }
    // The fetch may have revealed that the backend has logged the user out.
    if (!(await inbox.isRegistered())) await notifier.closeAll();
  }

  async function open(shown: Shown, action: string): Promise<void> {
    await (options.onClick ? options.onClick(shown, action) : openLink(shown.notification?.link));
  }

  async function reportOpened({ id }: Shown): Promise<void> {
    await inbox.report('opened', id);
    await inbox.flush();
  }

  self.addEventListener('push', (event) => finish(event, wake(event)));
  self.addEventListener('pushsubscriptionchange', (event) => {
    finish(
      event,
      inbox.changeAddress((request) => subscribe(self.registration, request)),
    );
  });
  self.addEventListener('notificationclick', (event) => {
    const shown = shownIn(event.notification);
    if (!shown) return;
    event.notification.close();
    // A window may be opened only just after the click, so that cannot wait for the report.
    finish(event, open(shown, event.action));
    finish(event, reportOpened(shown));
  });
  return inbox;
}

async function openLink(link = ''): Promise<void> {
  const url = /^https?:\/\//i.test(link) ? new URL(link).href : self.registration.scope;
  const tabs = await self.clients.matchAll({ type: 'window', includeUncontrolled: true });
  await (tabs.find((tab) => tab.url === url)?.focus() ?? self.clients.openWindow(url));
}
