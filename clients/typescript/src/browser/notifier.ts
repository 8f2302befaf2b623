import { isId, members, NO_ID, type Push, type Recall, type Signal } from '../push.js';
import { type Handlers, warn } from '../receiver.js';
import { queueReport } from '../reports.js';
import { readState } from '../state.js';
import type { Store } from '../store.js';

export interface DisplayOptions {
  /** Returns more options for `showNotification`, such as an icon. */
  notificationOptions?(push: Push): Omit<NotificationOptions, 'tag' | 'data'>;
}

/** The `data` of our notifications. It is a part of the envelope, which a declarative notification has there. */
export interface Shown extends Pick<Push, 'id' | 'tag' | 'notification'> {
  /** A placeholder for a push that could not be fetched. */
  unfetched?: boolean;
}

export function mayNotify(): boolean {
  return globalThis.Notification?.permission === 'granted';
}

/** Returns undefined for the app's other notifications. */
export function shownIn(notification: Notification): Shown | undefined {
  const { id, tag } = members(notification.data);
  return isId(id) && tag === notification.tag ? notification.data : undefined;
}

/** Calls the app's handlers, and then shows or removes the system's notification. */
export class Notifier implements Handlers {
  /** The pushes that the browser is about to show by itself, with declarative Web Push. */
  readonly declared = new Set<string>();
  /** Set at a logout, so that a push that still waits for its handler is not shown to the next user. */
  isMuted = false;

  constructor(
    private readonly registration: ServiceWorkerRegistration,
    private readonly store: Store,
    private readonly app: Partial<Handlers> & DisplayOptions,
  ) {}

  async onPush(push: Push): Promise<void> {
    const { id, tag, notification } = push;
    const title = notification?.title ?? push.placeholder;
    if (!(await this.askApp(push)) || title === undefined || this.isMuted || !mayNotify()) {
      return this.close((shown) => shown.tag === tag && shown.unfetched === true);
    }
    const [visible] = (await this.find((shown) => shown.id === id && id !== NO_ID)).map(shownIn);
    // After a crash between showing and recording, showing again would alert again.
    const repeated = visible && !visible.unfetched;
    if (!repeated && !this.declared.has(id)) {
      const content = {
        body: notification?.body,
        image: notification?.image,
        timestamp: push.time,
        renotify: !visible,
      };
      const data: Shown = { id, tag, notification };
      await this.registration.showNotification(title, {
        ...content,
        ...this.app.notificationOptions?.(push),
        tag,
        data,
      });
    }
    if (notification) await queueReport(this.store, 'displayed', id);
  }

  async onRecall(recall: Recall): Promise<void> {
    await this.close(({ id }) => id === recall.id);
    await this.app.onRecall?.(recall);
  }

  async onReset(): Promise<void> {
    await this.closeAll();
    await this.app.onReset?.();
  }

  onError(error: Error): void {
    warn(this.app, error);
  }

  async showPlaceholder({ id, tag, placeholder }: Signal): Promise<void> {
    if (!placeholder || (await this.find((shown) => shown.id === id)).length > 0) return;
    const data: Shown = { id, tag, unfetched: true };
    await this.registration.showNotification(placeholder, { tag, data });
  }

  closePlaceholders(): Promise<void> {
    return this.close(({ unfetched }) => unfetched === true);
  }

  closeAll(): Promise<void> {
    return this.close(() => true);
  }

  /** Runs the app's handler, and returns whether to show the push. A tab may change the user meanwhile. */
  private async askApp(push: Push): Promise<boolean> {
    const before = await readState(this.store);
    if ((await this.app.onPush?.(push)) === false) return false;
    const { owner, logouts } = await readState(this.store);
    return owner === before.owner && logouts === before.logouts;
  }

  private async close(matches: (shown: Shown) => boolean): Promise<void> {
    for (const notification of await this.find(matches)) notification.close();
  }

  private async find(matches: (shown: Shown) => boolean): Promise<Notification[]> {
    if (!mayNotify()) return [];
    return (await this.registration.getNotifications()).filter((notification) => {
      const shown = shownIn(notification);
      return shown && matches(shown);
    });
  }
}
