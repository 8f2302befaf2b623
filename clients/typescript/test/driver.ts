// Connects the library to the client suite. See ../../suite/README.md for the protocol.

import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type Credential, type Handlers, Inbox, type Store, Terminal, type WakeAddress } from 'carillon-client';
import { fileStore } from 'carillon-client/node';

const requests = new Map<number, { resolve(result: unknown): void; reject(error: Error): void }>();
let lastId = 0;
let store: Store;
let inbox: Inbox;
let terminal: Terminal | undefined;

function send(message: object): void {
  console.log(JSON.stringify(message));
}

function ask(method: string, params: object = {}): Promise<unknown> {
  const id = ++lastId;
  send({ id, method, params });
  return new Promise((resolve, reject) => requests.set(id, { resolve, reject })).finally(() => requests.delete(id));
}

const credential = (): Promise<Credential> => ask('credential') as Promise<Credential>;
const handlers: Handlers = {
  onPush: ({ id, topic, time, expires, urgent, tag, notification, ...push }) =>
    ask('push', {
      id,
      topic,
      time,
      expires,
      urgent,
      tag,
      notification,
      collapse_key: push.collapseKey,
      content_type: push.contentType,
      payload: push.payload && Buffer.from(push.payload).toString('base64'),
    }),
  onRecall: (recall) => ask('recall', recall),
  onError: (error) => console.error(error.message),
};

const methods = {
  open(params: { store: string }): object {
    store = fileStore(join(params.store, 'terminal.json'));
    inbox = new Inbox(store, handlers);
    return { capabilities: ['mqtt', 'inbox', 'wake'] };
  },
  connect(): void {
    terminal = new Terminal({ store, credential, ...handlers, onState: (state) => ask('state', { state }) });
  },
  report: (params: { kind: 'displayed' | 'opened'; push: string; button?: number }) =>
    inbox.report(params.kind, params.push, params.button),
  register: (webpush: WakeAddress['webpush']) => inbox.register(credential, () => ({ webpush })),
  permission: (params: { muted: boolean }) => inbox.setMuted(params.muted),
  profile: (params: { language?: string; time_zone?: string }) =>
    (terminal ?? inbox).setProfile({ language: params.language, timeZone: params.time_zone }),
  fetch: () => inbox.fetch(),
  logout: () => inbox.logOut(),
  async wake(params: { body: string }): Promise<object> {
    let placeholder: string | undefined;
    await inbox.wake(Buffer.from(params.body, 'base64').toString(), (signal) => (placeholder = signal.placeholder));
    return { placeholder };
  },
};

createInterface(process.stdin)
  .on('line', async (line) => {
    const { id, method, params, result, error } = JSON.parse(line);
    if (error !== undefined) return requests.get(id)?.reject(new Error(error));
    if (method === undefined) return requests.get(id)?.resolve(result);
    try {
      send({ id, result: (await methods[method as keyof typeof methods](params)) ?? {} });
    } catch (failure) {
      send({ id, error: String(failure) });
    }
  })
  .on('close', () => process.exit());
