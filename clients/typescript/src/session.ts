import { Connection, type Ending, type TlsOptions } from './connection.js';
import {
  chooseListeners,
  type Credential,
  type CredentialSource,
  fetchCredential,
  renewalTime,
} from './credentials.js';
import { type Profile, resolveProfile } from './profile.js';
import { isRecallPush, members } from './push.js';
import { type Handlers, Receiver, warn } from './receiver.js';
import { flushReports } from './reports.js';
import type { Store } from './store.js';
import { backoff, sleep } from './time.js';

const BAD_CREDENTIAL = 0x86;
const NOT_AUTHORIZED = 0x87;
const TAKEN_OVER = 0x8e;
const INVALID_PAYLOAD = 0x99;

/** Only a connection that lasts this long resets the backoff, so that an edge that accepts and drops is not hammered. */
const STABLE_MS = 5_000;
const REDELIVERY_MAX_MS = 300_000;
/** After this many failures the edges may have moved, and a new credential names the current ones. */
const FAILURES_PER_CREDENTIAL = 10;
/** No event tells of a new time zone. */
const PROFILE_CHECK_MS = 60_000;

export interface SessionOptions {
  store: Store;
  credential: CredentialSource;
  tls?: TlsOptions;
}

export type SessionState = 'online' | 'offline' | 'signed-out' | 'taken-over';

/** Keeps a terminal connected, and its credential valid, until the signal aborts. The owner aborts it on a final state. */
export class Session {
  /** Resolves when the handlers of all connections that have ended have finished. */
  idle: Promise<void> = Promise.resolve();

  private readonly receiver: Receiver;
  private credential?: Credential;
  private renewAt = 0;
  private connection?: Connection;
  private listener = Math.floor(Math.random() * 2 ** 16);
  private redirect?: string;
  private failures = 0;
  private redeliveries = 0;
  private pause = new AbortController();
  private reporting = Promise.resolve();
  private isReportDue = false;
  private isOnline = false;
  private profilePause = new AbortController();

  constructor(
    private readonly options: SessionOptions,
    private readonly handlers: Handlers,
    private readonly profile: Readonly<Profile>,
    private readonly signal: AbortSignal,
    private readonly onState: (state: SessionState) => void,
  ) {
    this.receiver = new Receiver(options.store, handlers);
    signal.addEventListener('abort', () => this.interrupt());
  }

  async run(): Promise<void> {
    while (!this.signal.aborted) {
      this.pause = new AbortController();
      await this.attempt().catch((error) => warn(this.handlers, error));
      if (this.signal.aborted) return;
      this.onState('offline');
      await sleep(backoff(this.failures++), this.pause.signal);
      if (this.failures % FAILURES_PER_CREDENTIAL === 0) this.renewAt = 0;
    }
  }

  /** Ends the connection and skips the backoff, as after a change of network. */
  interrupt(): void {
    this.pause.abort();
    this.connection?.close();
  }

  /** Call it after changing the profile. */
  sendProfile(): void {
    this.profilePause.abort();
  }

  sendReports(): void {
    if (this.isReportDue) return;
    this.isReportDue = true;
    this.reporting = this.reporting.then(async () => {
      this.isReportDue = false;
      const { connection } = this;
      if (!connection || !this.isOnline) return;
      await this.retry(connection, () =>
        flushReports(this.options.store, ['displayed', 'opened'], (batch) =>
          Promise.all(batch.map(([kind, ids]) => connection.publish(kind, ids))),
        ),
      );
    });
  }

  private async attempt(): Promise<void> {
    // If the backend is down, the last credential may still be valid.
    if (!this.credential || Date.now() >= this.renewAt) await this.renew().catch((error) => warn(this.handlers, error));
    const { credential } = this;
    if (!credential || this.signal.aborted) return;
    await this.receiver.setOwner(credential);
    if (this.signal.aborted) return;

    const urls = chooseListeners(credential, 'location' in globalThis ? ['ws'] : ['mqtt', 'ws']);
    const url = this.redirect ?? urls[this.listener++ % urls.length]!;
    this.redirect = undefined;
    const { code, reason, serverReference } = await this.connect(url, credential);
    if (this.signal.aborted) return;

    if (code === TAKEN_OVER) return this.onState('taken-over');
    if (reason === 'credential revoked' || reason === 'terminal deleted') return this.onState('signed-out');
    if (code === NOT_AUTHORIZED || code === BAD_CREDENTIAL) this.credential = undefined;
    if (serverReference) {
      this.redirect = url.replace(/\/\/[^/]+/, () => `//${serverReference.split(' ')[0]}`);
    } else if (code || reason) {
      throw new Error(`the connection to ${url} ended: ${reason ?? `reason code 0x${code?.toString(16)}`}`);
    }
  }

  /** Resolves when the connection has ended. */
  private async connect(url: string, credential: Credential): Promise<Ending> {
    const earlierHandlers = this.idle;
    let openedAt = Infinity;
    let needsRedelivery = false;
    const connection: Connection = new Connection(url, credential, this.options.tls, {
      onOpen: () => {
        openedAt = performance.now();
        this.isOnline = true;
        this.onState('online');
        this.sendReports();
        void this.keepRenewing(connection, credential);
        if (connection.hasMetadata) void this.keepReportingProfile(connection);
        void this.retry(connection, async () => {
          await earlierHandlers;
          await this.askForRecalls(connection);
        });
      },
      onPush: async (push) => {
        if (isRecallPush(push)) void this.retry(connection, () => this.askForRecalls(connection));
        else await this.receiver.receive(push);
      },
      onRecall: (ids) => this.receiver.recall(ids),
      onUnhandled: (error) => {
        warn(this.handlers, error);
        if (needsRedelivery) return;
        needsRedelivery = true;
        // Reconnecting, rather than calling the handler again, leaves it to the cluster whether the push is still owed.
        void sleep(backoff(++this.redeliveries, REDELIVERY_MAX_MS), connection.signal).then(() => connection.close());
      },
    });
    this.connection = connection;
    const ending = await connection.ended;
    this.idle = this.idle.then(() => connection.idle);
    this.isOnline = false;
    if (needsRedelivery) this.failures = 0;
    else if (performance.now() - openedAt >= STABLE_MS) this.failures = this.redeliveries = 0;
    return ending;
  }

  private async askForRecalls(connection: Connection): Promise<void> {
    const shown = await this.receiver.shown();
    if (connection.hasMetadata && shown.length > 0) await connection.publish('shown', shown);
  }

  private async keepRenewing(connection: Connection, { terminal, username }: Credential): Promise<void> {
    while (!connection.signal.aborted) {
      await sleep(this.renewAt - Date.now(), connection.signal);
      await this.retry(connection, async () => {
        const renewed = await this.renew();
        if (renewed?.terminal === terminal && renewed.username === username) connection.renew(renewed);
        else connection.close();
      });
    }
  }

  /** Reports on every connection, because the cluster may have lost or replaced the values. */
  private async keepReportingProfile(connection: Connection): Promise<void> {
    const sent: Record<string, string> = {};
    connection.signal.addEventListener('abort', () => this.profilePause.abort());
    while (!connection.signal.aborted) {
      const { signal } = (this.profilePause = new AbortController());
      await this.retry(connection, async () => {
        const { language, timeZone } = resolveProfile(this.profile);
        for (const [name, value] of Object.entries({ language, 'time-zone': timeZone })) {
          if (typeof value !== 'string' || value === sent[name]) continue;
          delete sent[name];
          await connection.publish(name, [value]).catch((error: unknown) => {
            if (members(error).code !== INVALID_PAYLOAD) throw error;
            warn(this.handlers, new Error(`the ${name} "${value}" was refused; use a value like pt-BR or Asia/Tokyo`));
          });
          sent[name] = value;
        }
      });
      await sleep(PROFILE_CHECK_MS, signal);
    }
  }

  private async renew(): Promise<Credential | null> {
    const credential = await fetchCredential(this.options.credential);
    if (credential) {
      this.renewAt = renewalTime(credential);
      this.credential = credential;
    } else {
      this.onState('signed-out');
    }
    return credential;
  }

  /** Repeats the task until it succeeds or the connection ends. */
  private async retry({ signal }: Connection, task: () => Promise<void>): Promise<void> {
    for (let failures = 0; !signal.aborted; failures++) {
      try {
        return await task();
      } catch (error) {
        if (!signal.aborted) warn(this.handlers, error);
        await sleep(backoff(failures), signal);
      }
    }
  }
}
