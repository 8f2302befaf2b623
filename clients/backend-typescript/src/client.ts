import { type Audience, checked } from './audience.js';
import { pushAll } from './batch.js';
import { Campaign, type FunnelBy } from './campaign.js';
import { type Config, resolve } from './config.js';
import { CarillonError } from './errors.js';
import type { Methods, Types } from './generated/methods.js';
import { Merger } from './merge.js';
import { type Message, pushRequest } from './message.js';
import { events, type Receipt, receipts, type StreamOptions } from './streams.js';
import { Transport } from './transport.js';
import { type AddressKind, confirmWakes, importDevices } from './wakes.js';

/** A client for one app. Create one, and share it. */
export class Carillon {
  readonly #transport: Transport;
  readonly #merger?: Merger;

  constructor(config: Config = {}) {
    this.#transport = new Transport(resolve(config));
    if (config.mergePushes ?? true) this.#merger = new Merger(this.#transport);
  }

  /** Calls a method of the API by its name, with the same failover and retries as the methods below. */
  call<M extends Exclude<keyof Methods, 'Pushes_PushBatch'>>(
    method: M,
    request: Methods[M]['request'],
  ): Promise<Methods[M]['response']> {
    return this.#transport.call(method, request);
  }

  /** Signs the previous user out and this one in. Pass the credential to the terminal. */
  async signIn(terminal: string, user: string, options: Types['SignInOptions'] = {}): Promise<Types['Credential']> {
    const { credential } = await this.call('Terminals_SignIn', { ...options, id: terminal, user });
    return credential!;
  }

  /** Returns a new credential, or null if the user is no longer signed in on the terminal. */
  async renew(
    terminal: string,
    user: string,
    options: Types['RenewOptions'] = {},
  ): Promise<Types['Credential'] | null> {
    try {
      return await this.call('Terminals_RenewCredential', { ...options, id: terminal, user });
    } catch (error) {
      if (error instanceof CarillonError && error.reason === 'NOT_SIGNED_IN') return null;
      throw error;
    }
  }

  /** Removes everything of the user from the terminal. Does nothing if it has another user by now. */
  async signOut(terminal: string, user: string): Promise<Types['SignOutResponse']> {
    if (!user) throw new TypeError('signOut needs the user; without one it would sign out anybody');
    return this.call('Terminals_SignOut', { id: terminal, user });
  }

  /** Changes the user's record, which applies to all their present and future devices. Other values stay. */
  setUser(user: string, changes: Types['UserChanges']): Promise<Types['UserRecord']> {
    return this.call('Terminals_SetUser', { ...changes, user });
  }

  /** Returns the user's record, which is empty for an unknown user. */
  getUser(user: string): Promise<Types['UserRecord']> {
    return this.call('Terminals_GetUser', { user });
  }

  /** Returns what is stored about the user, with the pushes and events of all pages. */
  async exportUser(user: string): Promise<Types['UserExport']> {
    const pages: Types['UserExport'][] = [];
    for await (const page of this.pages('Terminals_ExportUser', { user })) pages.push(page);
    return {
      ...pages[0]!,
      pushes: pages.flatMap((page) => page.pushes),
      events: pages.flatMap((page) => page.events),
      next: '',
    };
  }

  /** Deletes the user's devices and record, and removes the user from pushes and events. Opt-outs stay. */
  eraseUser(user: string): Promise<Types['EraseUserResponse']> {
    return this.call('Terminals_EraseUser', { user });
  }

  /** Stops the pushes of a category to a user, or all pushes if there is no category. */
  async optOut(user: string, category?: string): Promise<void> {
    await this.call('Audiences_OptOut', { aliases: [user], category });
  }

  /** Undoes `optOut` with the same arguments. */
  async optIn(user: string, category?: string): Promise<void> {
    await this.call('Audiences_OptIn', { aliases: [user], category });
  }

  /** Returns once the push is stored. Concurrent calls may share a request, but each has its own result. */
  async push(audience: Audience, message: Message): Promise<Types['PushResponse']> {
    const request = pushRequest(audience, message);
    return this.#merger?.push(request) ?? this.call('Pushes_Push', request);
  }

  /** Sends any number of independent pushes. Throws a BatchError unless all were accepted. */
  async pushAll(pushes: Iterable<readonly [Audience, Message]>): Promise<Types['PushResponse'][]> {
    return pushAll(
      this.#transport,
      Array.from(pushes, (push) => pushRequest(...push)),
    );
  }

  /** Sends a campaign once: the same call again returns the same campaign. */
  campaign(name: string, audience: Audience, message: Message): Promise<Campaign> {
    return Campaign.send(this.#transport, name, audience, message);
  }

  /** Counts the terminals in each delivery state. */
  status(push: number): Promise<Types['StatusResponse']> {
    return this.call('Pushes_Status', { push });
  }

  /** Counts those whom a push was for, reached, and was opened by. */
  funnel(push: number, by: FunnelBy = 'terminal'): Promise<Types['FunnelResponse']> {
    return this.call('Archive_Funnel', { push, by });
  }

  /** Says why a terminal has or lacks a push. */
  explain(push: number, terminal: string): Promise<Types['ExplainResponse']> {
    return this.call('Pushes_Explain', { push, terminal });
  }

  /** Recalls a push from every terminal that does not have it yet. With `wake`, sleeping phones remove it too. */
  recall(push: number, { wake }: { wake?: boolean } = {}): Promise<Types['StatusResponse']> {
    return this.call('Pushes_Cancel', { push, wake });
  }

  /** Imports any number of devices from another push service. After an error, it can simply be repeated. */
  importDevices(
    devices: Iterable<Types['Device']> | AsyncIterable<Types['Device']>,
  ): Promise<Types['ImportDevicesResponse']> {
    return importDevices(this.#transport, devices);
  }

  /** Returns the terminal that has a wake address, or null. */
  async findTerminal(kind: AddressKind, token: string): Promise<Types['FindWakeAddressResponse'] | null> {
    try {
      return await this.call('Wakes_FindAddress', { kind, token });
    } catch (error) {
      if (error instanceof CarillonError && error.reason === 'WAKE_ADDRESS_NOT_FOUND') return null;
      throw error;
    }
  }

  /** Marks wakes that the webhook got as delivered, and returns how many of the keys were known. */
  confirmWakes(keys: readonly string[]): Promise<number> {
    return confirmWakes(this.#transport, keys);
  }

  /** Lists the terminals of an audience. */
  async *terminals(audience: Audience): AsyncGenerator<Types['Terminal']> {
    for await (const page of this.pages('Terminals_ListPage', { audience: checked(audience) })) yield* page.terminals;
  }

  /** Lists the users who have a terminal. */
  async *users(prefix?: string): AsyncGenerator<Types['ListedAlias']> {
    for await (const page of this.pages('Terminals_ListAliases', { prefix })) yield* page.aliases;
  }

  /** Lists the stored pushes that match, newest first. */
  async *pushes(filter: Types['ArchiveListPage'] = {}): AsyncGenerator<Types['ListedPush']> {
    for await (const page of this.pages('Archive_ListPage', filter)) yield* page.pushes;
  }

  /** Yields every page of a method whose response has `next`. */
  async *pages<M extends PagedMethod>(
    method: M,
    request: Methods[M]['request'],
  ): AsyncGenerator<Methods[M]['response']> {
    for (;;) {
      const page = await this.#transport.call(method, request);
      yield page;
      if (!page.next) return;
      // Pushes are paged backwards by id, and everything else forwards by name.
      request = { ...request, [typeof page.next === 'number' ? 'before' : 'after']: page.next };
    }
  }

  /** Yields every receipt at least once. */
  receipts(options: StreamOptions = {}): AsyncGenerator<Receipt> {
    return receipts(this.#transport, options);
  }

  /** Yields every event at least once. */
  events(options: StreamOptions = {}): AsyncGenerator<Types['Event']> {
    return events(this.#transport, options);
  }
}

type PagedMethod = {
  [M in keyof Methods]: Methods[M]['response'] extends { next: unknown } ? M : never;
}[keyof Methods];
