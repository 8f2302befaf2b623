// The entry point for service workers. It must not import MQTT.js: a worker that connects would evict its page.

import { Inbox } from '../inbox.js';
import type { Profile } from '../profile.js';
import { parseWake } from '../push.js';
import { type Handlers, warn } from '../receiver.js';
import type { Store } from '../store.js';
import { sleep } from '../time.js';
import { indexedDbStore } from './indexed-db-store.js';
import { type DisplayOptions, isWebKit, mayNotify, Notifier, type Shown, shownIn } from './notifier.js';
import { subscribe } from './subscription.js';

export { indexedDbStore };

declare const self: ServiceWorkerGlobalScope;

/** WebKit counts a wake as silent after 30 s. */
const SILENCE_MAX_MS = 20_000;

export interface WorkerOptions extends Partial<Handlers>, DisplayOptions, Profile {
  /** The store of the page's `Terminal`. The default is `indexedDbStore()`. */
  store?: Store;
  /** Called for a click on a notification, instead of opening its link. `action` is the button's id, or empty. */
  onClick?(push: Shown, action: string): unknown;
  /** The title that Safari shows for a wake that has nothing else to show. The default is `New notification`. */
  notice?: string;
}

/** Shows and reports wakes, opens links, and keeps the subscription current. Call it at the top level of the worker. */
export function handleWakes(options: WorkerOptions = {}): Inbox {
  const store = options.store ?? indexedDbStore();
  const notifier = new Notifier(self.registration, store, options);
  const inbox = new Inbox(store, notifier);
  const finish = (event: ExtendableEvent, work: Promise<unknown>): void =>
    event.waitUntil(work.catch((error) => warn(options, error)));

  /** With `alone`, the fetch leaves other pushes pending. */
  async function handle(body: string, alone: boolean): Promise<void> {
    const fetched = await inbox.wake(body, (signal) => notifier.showPlaceholder(signal), { alone });
    if (fetched) {
      // Those that are left stand for pushes that were recalled or have expired.
      if (!alone) await notifier.closePlaceholders();
      await inbox.setProfile(options).catch((error) => warn(options, error));
      await inbox.setMuted(!mayNotify()).catch((error) => warn(options, error));
    }
    // The fetch may have revealed that the backend has logged the user out.
    if (await inbox.isLoggedOut()) await notifier.closeAll();
  }

  /** Showing another notification during this event would suppress the declared one. */
  async function handleDeclared(declared: Shown): Promise<void> {
    notifier.declared.add(declared.id);
    await handle(JSON.stringify(declared), true).finally(() => notifier.declared.delete(declared.id));
  }

  /** WebKit removes the subscription at the third wake that shows nothing, so each push is left for its own wake. */
  async function handleInWebKit(body: string): Promise<void> {
    const wake = { id: idOf(body) };
    notifier.silent.add(wake);
    const ended = new AbortController();
    const handled = handle(body, true)
      .catch((error) => warn(options, error))
      .finally(() => ended.abort());
    await sleep(SILENCE_MAX_MS, ended.signal);
    await notifier.breakSilence(wake, options.notice ?? 'New notification').finally(() => handled);
  }

  // A browser with declarative Web Push passes a notification instead of the data.
  async function wake({ data, notification }: PushEvent & { notification?: Notification | null }): Promise<void> {
    const declared = notification && shownIn(notification);
    if (declared) return handleDeclared(declared);
    const body = data?.text() ?? '';
    return isWebKit() && !notification ? handleInWebKit(body) : handle(body, false);
  }

  async function open(shown: Shown, action: string, link?: string): Promise<void> {
    await (options.onClick ? options.onClick(shown, action) : openLink(link ?? shown.notification?.link));
  }

  async function reportOpened({ id }: Shown, button?: number): Promise<void> {
    await inbox.report('opened', id, button);
    if (await inbox.isRegistered()) await inbox.flush();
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
    const buttons = shown.notification?.actions ?? [];
    const index = buttons.findIndex(({ id }) => id === event.action);
    // A window may be opened only just after the click, so that cannot wait for the report.
    finish(event, open(shown, event.action, buttons[index]?.link));
    finish(event, reportOpened(shown, index < 0 ? undefined : index + 1));
  });
  return inbox;
}

function idOf(wake: string): string | undefined {
  try {
    return parseWake(wake).signal.id;
  } catch {
    return undefined;
  }
}

async function openLink(link = ''): Promise<void> {
  const url = /^https?:\/\//i.test(link) ? new URL(link).href : self.registration.scope;
  const tabs = await self.clients.matchAll({ type: 'window', includeUncontrolled: true });
  await (tabs.find((tab) => tab.url === url)?.focus() ?? self.clients.openWindow(url));
}
