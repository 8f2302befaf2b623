import { isId, members, NO_ID, type Push, type Recall, type Signal } from '../push.js';
import { type Handlers, warn } from '../receiver.js';
import { queueReport } from '../reports.js';
import { readState } from '../state.js';
import type { Store } from '../store.js';

const NOTICE_TAG = 'carillon-notice';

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

/** True for Safari, and for every browser on iOS. Chromium's browsers also claim to be WebKit. */
export function isWebKit(): boolean {
  const agent = globalThis.navigator?.userAgent ?? '';
  return agent.includes('AppleWebKit/') && !/Chrom(e|ium)\//.test(agent);
}

/** Returns undefined for the app's other notifications. */
export function shownIn(notification: Notification): Shown | undefined {
  const { id, tag } = members(notification.data);
  return isId(id) && tag === notification.tag ? notification.data : undefined;
}

/** A wake that has to show something. It has no id if it is malformed. */
export interface SilentWake {
  id?: string;
}

/** Calls the app's handlers, and then shows or removes the system's notification. */
export class Notifier implements Handlers {
  /** The pushes that the browser is about to show by itself, with declarative Web Push. */
  readonly declared = new Set<string>();
  /** WebKit's running wakes that have not shown anything yet. */
  readonly silent = new Set<SilentWake>();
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
      const isQuiet = notification?.sound === 'none' || notification?.interruption === 'passive';
      const options = {
        body: notification?.body,
        image: notification?.image,
        actions: notification?.actions?.map(({ id, title }) => ({ action: id, title })),
        silent: isQuiet || undefined,
        timestamp: push.time,
        renotify: !visible,
        ...this.app.notificationOptions?.(push),
      };
      // Browsers refuse a silent notification that vibrates.
      await this.show(title, { id, tag, notification }, { ...options, ...(options.silent && { vibrate: undefined }) });
    }
    if (notification?.badge !== undefined) {
      await navigator.setAppBadge?.(notification.badge).catch(() => {
        // Only an installed app has an icon.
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
    await this.show(placeholder, { id, tag, unfetched: true });
  }

  /** If the wake has shown nothing, shows its push again if that is on screen, and otherwise the notice. */
  async breakSilence(wake: SilentWake, notice: string): Promise<void> {
    if (!this.silent.delete(wake) || !mayNotify()) return;
    const [visible] = await this.find(({ id }) => id === wake.id).catch(() => []);
    // WebKit does not replace a notification by its tag.
    visible?.close();
    await this.closeNotice();
    const { title = notice, body, icon, tag = NOTICE_TAG, data = { id: NO_ID, tag } } = visible ?? {};
    await this.registration.showNotification(title, { body, icon, tag, data, silent: true });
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
    const tagged = this.silent.size > 0 ? await this.countTagged(push) : undefined;
    if ((await this.app.onPush?.(push)) === false) {
      // The app has shown the push itself.
      if (tagged !== undefined && (await this.countTagged(push)) > tagged) this.endSilence(push.id);
      return false;
    }
    const { owner, logouts } = await readState(this.store);
    return owner === before.owner && logouts === before.logouts;
  }

  private async countTagged({ tag }: Push): Promise<number> {
    return (await this.registration.getNotifications({ tag })).length;
  }

  private async show(title: string, data: Shown, options: NotificationOptions = {}): Promise<void> {
    await this.registration.showNotification(title, { ...options, tag: data.tag, data });
    this.endSilence(data.id);
    if (isWebKit()) await this.closeNotice();
  }

  /** A notification counts for only one of the wakes of its push. */
  private endSilence(id: string): void {
    const wake = [...this.silent].find((wake) => wake.id === id);
    if (wake) this.silent.delete(wake);
  }

  private closeNotice(): Promise<void> {
    return this.close(({ tag }) => tag === NOTICE_TAG).catch((error) => this.onError(error));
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
