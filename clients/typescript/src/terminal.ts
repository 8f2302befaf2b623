import { type DisplayOptions, mayNotify, Notifier } from './browser/notifier.js';
import { subscribe, unsubscribe } from './browser/subscription.js';
import type { CredentialSource } from './credentials.js';
import { Inbox } from './inbox.js';
import type { Profile } from './profile.js';
import { type Handlers, warn } from './receiver.js';
import { Session, type SessionOptions, type SessionState } from './session.js';
import { awaitUpdates } from './state.js';
import { broadcast, openChannel, type TabMessage } from './tabs.js';
import { within } from './time.js';

/** Short, because a handler that awaits `close` cannot finish before it. */
const CLOSE_WAIT_MS = 5_000;

type FinalState = 'signed-out' | 'taken-over' | 'closed';

/** `standby`: another tab may hold the connection. `offline`: retrying. A final state needs a new `Terminal`. */
export type TerminalState = 'standby' | 'connecting' | 'online' | 'offline' | FinalState;

export interface TerminalOptions extends SessionOptions, Handlers, DisplayOptions, Profile {
  /** A worker that calls `handleWakes`. With it, notifications are shown unless `onPush` returns false. */
  serviceWorker?: ServiceWorkerRegistration;
  onState?(state: TerminalState): void;
}

/** A device that receives pushes. It connects immediately; of all that share a store, one is connected at a time. */
export class Terminal {
  private current: TerminalState = 'standby';
  private readonly notifier?: Notifier;
  private readonly handlers: Handlers;
  private readonly inbox: Inbox;
  private readonly profile: Profile;
  private readonly channel: BroadcastChannel;
  private readonly lifetime = new AbortController();
  /** Aborts when this tab stops holding or awaiting the connection. */
  private turn = new AbortController();
  private running: Promise<void>;
  /** The calls to the inbox that the terminal has started by itself. */
  private background: Promise<void> = Promise.resolve();
  private session?: Session;
  private isAddressCurrent = false;

  constructor(private readonly options: TerminalOptions) {
    const { store, serviceWorker } = options;
    if (!store || typeof options.credential !== 'function' || typeof options.onPush !== 'function') {
      throw new TypeError('a Terminal needs a store, and the functions credential and onPush');
    }
    this.notifier = serviceWorker && new Notifier(serviceWorker, store, options);
    this.handlers = this.notifier ?? options;
    this.inbox = new Inbox(store, this.handlers);
    this.profile = { language: options.language, timeZone: options.timeZone };
    this.channel = openChannel(store);
    this.channel.onmessage = ({ data }: MessageEvent<TabMessage | Profile>) => {
      if (data === 'report-queued') this.session?.sendReports();
      else if (data === 'signed-out' || data === 'taken-over') this.finish(data);
      else if (typeof data === 'object') this.changeProfile(data);
    };
    this.running = this.takeTurn();

    if (typeof document === 'undefined') return;
    const { signal } = this.lifetime;
    window.addEventListener('online', () => this.session?.interrupt(), { signal });
    // A frozen tab would keep the connection from the others without reading it.
    document.addEventListener('freeze', () => this.turn.abort(), { signal });
    document.addEventListener('resume', () => (this.running = this.takeTurn()), { signal });
    if (serviceWorker) this.watchPermission().catch((error) => warn(options, error));
  }

  get state(): TerminalState {
    return this.current;
  }

  /** Reports that the push was shown. Resolves once the report is stored, also while offline. */
  displayed(id: string): Promise<void> {
    return this.inbox.report('displayed', id);
  }

  /** Reports that the user opened the push, perhaps with the button at this position from 1. Resolves like `displayed`. */
  opened(id: string, button?: number): Promise<void> {
    return this.inbox.report('opened', id, button);
  }

  /** Changes the options `language` and `timeZone` in all open tabs. They are reported once the terminal is online. */
  setProfile({ language, timeZone }: Profile): void {
    if (this.lifetime.signal.aborted) return;
    this.channel.postMessage({ language, timeZone });
    this.changeProfile({ language, timeZone });
  }

  /** Asks for permission and subscribes to Web Push. Call it from a click. Returns false if the user declines. */
  async enableWake(): Promise<boolean> {
    const { serviceWorker } = this.options;
    if (!serviceWorker) throw new Error('enableWake needs the option serviceWorker');
    if (!serviceWorker.pushManager)
      throw new Error('this browser has no Web Push; on iOS, add the page to the Home Screen');
    if ((await Notification.requestPermission()) !== 'granted') return false;
    await this.registerAddress(serviceWorker);
    return true;
  }

  /** Stops all tabs, and removes the wake address, the subscription and the notifications. It succeeds while offline. */
  async logOut(): Promise<void> {
    const { serviceWorker } = this.options;
    if (this.lifetime.signal.aborted) broadcast(this.options.store, 'signed-out');
    else this.finishAllTabs('signed-out');
    try {
      await this.inbox.logOut();
    } catch (error) {
      if (await this.inbox.isRegistered()) throw error;
      warn(this.options, error);
    } finally {
      await Promise.all([this.notifier?.closeAll(), serviceWorker && unsubscribe(serviceWorker)]);
    }
  }

  /** Disconnects, so that another tab can connect. Waits for pending writes, and up to 5 s for handlers. Wakes continue. */
  async close(): Promise<void> {
    this.finish('closed');
    await this.running;
    await within(CLOSE_WAIT_MS, 'a handler', Promise.all([this.session?.idle, this.background])).catch(() => {
      // A push whose handler ends later is still recorded, so that it is not handled twice.
    });
    await awaitUpdates(this.options.store).catch((error) => warn(this.options, error));
  }

  private async watchPermission(): Promise<void> {
    const permission = await navigator.permissions?.query({ name: 'notifications' });
    const onChange = (): void => {
      this.isAddressCurrent = false;
      if (this.current === 'online') this.track(this.refreshInbox());
    };
    permission?.addEventListener('change', onChange, { signal: this.lifetime.signal });
  }

  private changeProfile({ language = this.profile.language, timeZone = this.profile.timeZone }: Profile): void {
    Object.assign(this.profile, { language, timeZone });
    this.session?.sendProfile();
  }

  private async takeTurn(): Promise<void> {
    this.turn.abort();
    this.turn = new AbortController();
    const { signal } = this.turn;
    const aborted = new Promise((resolve) => signal.addEventListener('abort', resolve));
    this.setState('standby');
    let run: Promise<void> | undefined;
    try {
      await this.options.store.lock('connection', signal, async () => {
        if (signal.aborted) return;
        this.setState('connecting');
        this.session = new Session(this.options, this.handlers, this.profile, signal, (state) =>
          this.onSessionState(state),
        );
        run = this.session.run();
        // A tab that is being frozen cannot wait for its socket to close.
        await aborted;
      });
      await run;
    } catch (error) {
      if (signal.aborted) return;
      warn(this.options, error);
      this.finish('closed');
    }
  }

  private onSessionState(state: SessionState): void {
    if (this.lifetime.signal.aborted) return;
    if (state === 'taken-over') return this.finishAllTabs(state);
    // Otherwise wakes would go on showing the last user's pushes.
    if (state === 'signed-out') return this.track(this.logOut());
    this.setState(state);
    if (state === 'online') this.track(this.refreshInbox());
  }

  private track(work: Promise<void>): void {
    const ended = work.catch((error) => warn(this.options, error));
    this.background = this.background.then(() => ended);
  }

  private async refreshInbox(): Promise<void> {
    const { serviceWorker } = this.options;
    const isCurrent = this.isAddressCurrent && (await this.inbox.isRegistered());
    if (!isCurrent && serviceWorker?.pushManager && mayNotify()) await this.registerAddress(serviceWorker);
    if (serviceWorker && !mayNotify()) await this.inbox.setMuted(true);
    // MQTT cannot report the delivery of a push that came in a wake.
    if (await this.inbox.isRegistered()) await this.inbox.flush();
  }

  private async registerAddress(serviceWorker: ServiceWorkerRegistration): Promise<void> {
    // A registration that starts after a logout must not undo it.
    const credential: CredentialSource = () => (this.current === 'signed-out' ? null : this.options.credential());
    await this.inbox.register(credential, (request) => subscribe(serviceWorker, request));
    this.isAddressCurrent = true;
  }

  private finishAllTabs(state: FinalState & TabMessage): void {
    this.channel.postMessage(state);
    this.finish(state);
  }

  private finish(state: FinalState): void {
    if (this.lifetime.signal.aborted) return;
    this.lifetime.abort();
    this.turn.abort();
    this.channel.close();
    if (this.notifier) this.notifier.isMuted = state === 'signed-out';
    this.setState(state);
  }

  private setState(state: TerminalState): void {
    if (state === this.current) return;
    this.current = state;
    // Deferred, so that a callback that throws or closes the terminal finds it consistent.
    Promise.resolve()
      .then(() => this.options.onState?.(state))
      .catch((error) => warn(this.options, error));
  }
}
