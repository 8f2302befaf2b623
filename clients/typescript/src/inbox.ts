import { chooseListeners, type CredentialSource, fetchCredential } from './credentials.js';
import { InboxClient, Refused, Unauthorized, type WakeAddress } from './inbox-client.js';
import { type Profile, resolveProfile } from './profile.js';
import { isId, isRecallPush, NO_ID, parseEnvelope, parseWake, type Push, type Signal } from './push.js';
import { type Handlers, Receiver, warn } from './receiver.js';
import { flushReports, queueReport } from './reports.js';
import { type InboxAccess, readState, updateState } from './state.js';
import { locked, type Store } from './store.js';
import { sleep } from './time.js';

const PAGES_MAX = 1000;
const PROFILE_FIELDS = new Map<string, keyof Profile>([
  ['language', 'language'],
  ['time_zone', 'timeZone'],
]);

/** Returns the address to register. With `newKeys`, the user may have changed, so earlier wakes must become unreadable. */
export type AddressSource = (request: { vapidKey?: string; newKeys: boolean }) => WakeAddress | Promise<WakeAddress>;

/** Receives pushes over HTTP, for woken code that must not take over its app's connection. */
export class Inbox {
  private readonly client = new InboxClient();
  private readonly receiver: Receiver;

  constructor(
    private readonly store: Store,
    private readonly handlers: Handlers,
  ) {
    this.receiver = new Receiver(store, handlers);
  }

  async isRegistered(): Promise<boolean> {
    return (await readState(this.store)).inbox !== undefined;
  }

  /** Returns whether wakes are ignored, because the user has left. */
  async isLoggedOut(): Promise<boolean> {
    const { inbox, isNew } = await readState(this.store);
    return !inbox && !isNew;
  }

  /** Registers the wake address, and fetches what was missed. Call it at each start, because addresses change. */
  async register(credential: CredentialSource, address: AddressSource): Promise<void> {
    const { logouts } = await readState(this.store);
    try {
      await this.registerOnce(credential, address, logouts);
    } catch (error) {
      if (!(error instanceof Unauthorized)) throw error;
      // After a logout, the secret is void, and so is a credential that was issued in the same second.
      await sleep(1000);
      await this.registerOnce(credential, address, logouts);
    }
    await this.fetch().catch((error) => warn(this.handlers, error));
  }

  /** Replaces the registered address, without a credential, and fetches what the old one has missed. */
  async changeAddress(address: AddressSource): Promise<void> {
    await locked(this.store, 'address', async () => {
      const access = await this.access();
      await this.replaceAddress(access, await this.askAddress(access, address, false));
    });
    await this.fetch();
  }

  /** Tells the cluster whether the app lacks the permission to notify, if it has an address and that has changed. */
  setMuted(muted: boolean): Promise<void> {
    return locked(this.store, 'address', async () => {
      const { inbox } = await readState(this.store);
      if (!inbox?.address || Boolean(inbox.address.webpush.muted) === muted) return;
      await this.replaceAddress(inbox, { webpush: { ...inbox.address.webpush, muted } });
    });
  }

  /** Handles the pending pushes and recalls, and sends the queued reports. */
  fetch(): Promise<void> {
    return this.fetchPages();
  }

  /**
   * Handles a decrypted wake, then fetches, and returns whether the fetch succeeded. It needs no registration.
   * Calls `showPlaceholder` for a signal whose push could not be fetched. With `alone`, other pushes stay pending.
   */
  async wake(body: string, showPlaceholder?: (signal: Signal) => unknown, { alone = false } = {}): Promise<boolean> {
    const { signal, push } = parseWake(body);
    if (await this.isLoggedOut()) return false;
    // The clock may be wrong, so the fetch decides about a push that seems to have expired.
    if (push && (push.id === NO_ID || (push.expires ?? Infinity) > Date.now())) {
      await this.deliver(push).catch((error) => warn(this.handlers, error));
    }
    if (await this.isRegistered()) {
      try {
        await this.fetchPages(signal, alone);
        return true;
      } catch (error) {
        warn(this.handlers, error);
      }
    }
    if (!push && !(await this.isLoggedOut())) await this.receiver.ifNew(signal, () => showPlaceholder?.(signal));
    return false;
  }

  /**
   * Stores a report. A connected `Terminal` sends it, or else the next `flush`, `fetch` or `wake`.
   * `button` is the position, from 1, of the button that opened the push.
   */
  report(kind: 'displayed' | 'opened', id: string, button?: number): Promise<void> {
    return queueReport(this.store, kind, id, button);
  }

  /** Reports the language and time zone, and resolves once the cluster has stored them. A refused `'auto'` only warns. */
  async setProfile(profile: Profile): Promise<void> {
    const { language, timeZone } = resolveProfile(profile);
    if (language === undefined && timeZone === undefined) return;
    try {
      await this.call(await this.access(), 'POST', '/profile', { language, time_zone: timeZone });
    } catch (error) {
      const field = error instanceof Refused ? PROFILE_FIELDS.get(error.reason.replace(/:.*/, '')) : undefined;
      if (!field || profile[field] !== 'auto') throw error;
      warn(this.handlers, error);
      await this.setProfile({ ...profile, [field]: undefined });
    }
  }

  /** Sends the queued reports. */
  async flush(): Promise<void> {
    await this.sendReports(await this.access());
  }

  /** Forgets the secret and removes the address. If no node is reachable it rejects, but later wakes are still ignored. */
  async logOut(): Promise<void> {
    const access = await updateState(this.store, (state) => {
      const { inbox, logouts = 0 } = state;
      delete state.inbox;
      delete state.isNew;
      state.logouts = logouts + 1;
      return inbox;
    });
    if (!access) return;
    await this.sendReports(access).catch(() => {
      // They stay queued for the terminal's next connection.
    });
    await this.removeAddress(access);
  }

  private registerOnce(source: CredentialSource, addresses: AddressSource, logouts?: number): Promise<void> {
    const signedOut = new Error('cannot register a wake address: the user is signed out');
    return locked(this.store, 'address', async () => {
      const credential = await fetchCredential(source);
      if (!credential || (await readState(this.store)).logouts !== logouts) throw signedOut;
      await this.receiver.setOwner(credential);
      const urls = chooseListeners(credential, ['ws']).map((url) => new URL('/inbox', url.replace(/^ws/, 'http')).href);
      const { inbox, isNew } = await readState(this.store);
      // Using the credential would void the secret, which a worker may be using right now.
      const login = { urls, token: inbox?.token ?? credential.token };
      // An imported subscription is kept, because wakes that are on their way to it count as sent.
      const address = await this.askAddress(login, addresses, !inbox && !isNew);
      const { secret = inbox?.token } = await this.call(login, 'PUT', '/address', address);
      if (typeof secret !== 'string') throw new Error('the inbox returned no secret for the wake address');

      const access = { urls, token: secret, address };
      const stored = await updateState(this.store, (state) => {
        if (state.logouts === logouts) state.inbox = access;
        delete state.isNew;
        return state.inbox === access;
      });
      if (stored) return;
      await this.removeAddress(access);
      throw signedOut;
    });
  }

  private async removeAddress(access: InboxAccess): Promise<void> {
    await this.call(access, 'DELETE', '/address').catch((error) => {
      if (!(error instanceof Unauthorized)) throw error;
    });
  }

  private async askAddress(access: InboxAccess, source: AddressSource, newKeys: boolean): Promise<WakeAddress> {
    const { vapid_public_key: key } = await this.call(access, 'GET', '/address');
    const vapidKey = typeof key === 'string' ? key : undefined;
    return source({ vapidKey, newKeys });
  }

  private async replaceAddress(access: InboxAccess, address: WakeAddress): Promise<void> {
    await this.call(access, 'PUT', '/address', address);
    await updateState(this.store, ({ inbox }) => {
      if (inbox?.token === access.token) inbox.address = address;
    });
  }

  private async fetchPages(wake?: Signal, alone = false): Promise<void> {
    const access = await this.access();
    // Reports go first, because a cluster whose delivery is paused refuses only the fetch.
    await this.sendReports(access);
    const shown = await this.receiver.shown();
    let query = shown.length > 0 ? `?shown=${shown.join(',')}` : '';
    // A failing handler must not hold up the other pushes.
    let failure: { error: unknown } | undefined;
    const note = (error: unknown): void => void (failure ??= { error });

    for (let page = 0; page < PAGES_MAX; page++) {
      const { pushes, recalled, next } = await this.call(access, 'GET', query);
      if (Array.isArray(recalled)) await this.receiver.recall(recalled.filter(isId)).catch(note);
      for (const push of Array.isArray(pushes) ? pushes.map(parseEnvelope) : []) {
        if ((await this.access()).token !== access.token) throw new Error('the user has changed during the fetch');
        if (push.id === wake?.id) push.placeholder = wake.placeholder;
        else if (alone) continue;
        await this.deliver(push).catch(note);
      }
      await this.sendReports(access);
      if (typeof next !== 'string' || !next) break;
      query = `?cursor=${encodeURIComponent(next)}`;
    }
    if (failure) throw failure.error;
  }

  private async deliver(push: Push): Promise<void> {
    // Every fetch asks for recalls, so a recall push needs only its acknowledgement.
    if (!isRecallPush(push) && (await this.receiver.receive(push)) === 'obsolete') return;
    await queueReport(this.store, 'delivered', push.id);
  }

  private sendReports(access: InboxAccess): Promise<void> {
    return flushReports(this.store, ['delivered', 'displayed', 'opened'], (batch) =>
      this.call(access, 'POST', ':report', Object.fromEntries(batch)),
    );
  }

  private async access(): Promise<InboxAccess> {
    const { inbox } = await readState(this.store);
    if (!inbox) throw new Error('this terminal has no inbox secret; register a wake address');
    return inbox;
  }

  private async call(
    access: InboxAccess,
    method: string,
    path: string,
    body?: object,
  ): Promise<Record<string, unknown>> {
    try {
      return await this.client.call(access, method, path, body);
    } catch (error) {
      if (error instanceof Unauthorized) await this.forget(access);
      throw error;
    }
  }

  private forget({ token }: InboxAccess): Promise<void> {
    return updateState(this.store, (state) => {
      if (state.inbox?.token === token) delete state.inbox;
    });
  }
}
