// The terminal and the real MQTT.js, against a scripted edge.

import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { generate, type IDisconnectPacket, type Packet, parser, type QoS } from 'mqtt-packet';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Terminal, type TerminalOptions } from '../../src/index.js';
import { readState, updateState } from '../../src/state.js';
import { credentialFor, gate, memoryStore } from '../support/fixtures.js';

const V5 = { protocolVersion: 5 };

async function startEdge() {
  const packets: Packet[] = [];
  let latest: Socket;
  const send = (packet: Packet) => latest.write(generate(packet, V5));
  const server = createServer({ noDelay: true }, (socket) => {
    latest = socket;
    const decoder = parser(V5).on('packet', (packet) => {
      packets.push(packet);
      if (packet.cmd === 'connect') send({ cmd: 'connack', reasonCode: 0, sessionPresent: false });
      if (packet.cmd === 'disconnect') socket.end();
    });
    socket.on('data', (data: Buffer) => decoder.parse(data)).on('error', () => {});
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    got: (cmd: string) => packets.filter((packet) => packet.cmd === cmd),
    push(messageId: number, qos: QoS = 1) {
      const properties = { userProperties: { 'carillon-push': `${messageId}` } };
      send({ cmd: 'publish', topic: 't', payload: '', qos, messageId, dup: false, retain: false, properties });
    },
    disconnect(reasonCode: number, properties?: IDisconnectPacket['properties']) {
      latest.end(generate({ cmd: 'disconnect', reasonCode, properties }, V5));
    },
  };
}

function start(options: TerminalOptions): Terminal {
  const terminal = new Terminal(options);
  onTestFinished(() => terminal.close());
  return terminal;
}

async function setUp(lifetime?: number) {
  vi.spyOn(Math, 'random').mockReturnValue(0.01);
  const edge = await startEdge();
  const credential = vi.fn<TerminalOptions['credential']>(() => credentialFor([`mqtt://${edge.address}`], lifetime));
  const options = { store: memoryStore(), credential, onPush: vi.fn(), onError: vi.fn() };
  const terminal = start(options);
  await expect.poll(() => terminal.state).toBe('online');
  return { edge, terminal, options, ...options };
}

test.each([
  [1, 'puback'],
  [2, 'pubrec'],
] as const)('with QoS %i, the %s waits for the handler', async (qos, ack) => {
  const { edge, terminal, onPush } = await setUp();
  const handler = gate();
  onPush.mockImplementation(({ id }) => terminal.displayed(id).then(() => handler.opened));
  edge.push(1, qos);
  // An early acknowledgement would arrive before this report.
  await expect.poll(() => edge.got('publish')).toHaveLength(1);
  expect(edge.got(ack)).toEqual([]);
  handler.open();
  await expect.poll(() => edge.got(ack)).toMatchObject([{ messageId: 1 }]);
});

test('a push whose handler fails is asked for again, and does not hold up the next', async () => {
  const { edge, onPush } = await setUp();
  const handler = gate();
  onPush.mockImplementationOnce(() => handler.opened.then(() => Promise.reject(new Error('full'))));
  edge.push(1);
  edge.push(2);
  await expect.poll(() => onPush).toHaveBeenCalled();
  handler.open();
  await expect.poll(() => edge.got('connect')).toHaveLength(2);
  expect(edge.got('puback')).toMatchObject([{ messageId: 2 }]);
});

test('a takeover during a slow handler stops every tab', async () => {
  const { edge, terminal, onPush, options } = await setUp();
  const other = start(options);
  const handler = gate();
  onTestFinished(handler.open);
  onPush.mockReturnValue(handler.opened);
  edge.push(1);
  await expect.poll(() => onPush).toHaveBeenCalled();
  edge.disconnect(0x8e);
  await expect.poll(() => [terminal.state, other.state]).toEqual(['taken-over', 'taken-over']);
});

test('a credential is renewed by AUTH, even if the backend fails at first', async () => {
  const { edge, credential, onError } = await setUp(1);
  credential.mockRejectedValueOnce(new Error('backend down'));
  await expect.poll(() => onError).toHaveBeenCalled();
  const sent = edge.got('auth').length;
  await expect.poll(() => edge.got('auth')[sent]).toMatchObject({ reasonCode: 0x19 });
  expect(edge.got('connect')).toHaveLength(1);
});

test('after an expiry the backend is asked, and null signs the terminal out', async () => {
  const { edge, terminal, credential, store } = await setUp();
  await updateState(store, (state) => (state.inbox = { urls: [], token: 'secret' }));
  credential.mockReturnValue(null);
  edge.disconnect(0x87, { reasonString: 'credential expired' });
  await expect.poll(() => terminal.state).toBe('signed-out');
  expect(credential).toHaveBeenCalledTimes(2);
  await expect.poll(() => readState(store)).not.toHaveProperty('inbox');
});

test('a Server Reference is followed once, and an unconfirmed report from another tab goes along', async () => {
  const { edge, options } = await setUp();
  const next = await startEdge();
  await start(options).opened('7');
  await expect.poll(() => edge.got('publish')).toHaveLength(1);
  edge.disconnect(0x9c, { serverReference: next.address });
  await expect
    .poll(() => next.got('publish'))
    .toMatchObject([{ topic: '$carillon/opened', payload: Buffer.from('7') }]);
  next.disconnect(0x8b);
  await expect.poll(() => edge.got('connect')).toHaveLength(2);
});

test('close waits until the push of a running handler is recorded', async () => {
  const { edge, terminal, onPush, store } = await setUp();
  const handler = gate();
  onPush.mockReturnValue(handler.opened);
  edge.push(1);
  await expect.poll(() => onPush).toHaveBeenCalled();
  const stateAtClose = terminal.close().then(() => readState(store));
  await expect.poll(() => edge.got('disconnect')).toHaveLength(1);
  handler.open();
  expect((await stateAtClose).handled).toMatchObject([{ id: '1' }]);
});

test('close waits for a write that nobody awaits', async () => {
  const { edge, terminal, store } = await setUp();
  const [disk, { save }] = [gate(), store];
  store.save = (content) => disk.opened.then(() => save(content));
  void terminal.opened('7');
  const stateAtClose = terminal.close().then(() => readState(store));
  await expect.poll(() => edge.got('disconnect')).toHaveLength(1);
  disk.open();
  expect((await stateAtClose).reports.opened).toEqual(['7']);
});

test('an open page reports that its permission was withdrawn, and granted again', async () => {
  // The terminal then starts with the first listener.
  vi.spyOn(Math, 'random').mockReturnValue(0);
  const edge = await startEdge();
  const [permission, notifications] = [new EventTarget(), { permission: 'granted' }];
  const addresses: unknown[] = [];
  vi.stubGlobal('document', new EventTarget());
  vi.stubGlobal('window', new EventTarget());
  vi.stubGlobal('navigator', { permissions: { query: () => permission } });
  vi.stubGlobal('Notification', notifications);
  vi.stubGlobal('fetch', (_: string, { method, body }: { method: string; body: string }) => {
    if (method === 'PUT') addresses.push(JSON.parse(body).webpush);
    return Response.json({ vapid_public_key: 'AAAA', secret: 'secret' });
  });
  const pushManager = { getSubscription: () => null, subscribe: () => ({ toJSON: () => ({ endpoint: 'e' }) }) };
  start({
    store: memoryStore(),
    serviceWorker: { pushManager } as never,
    credential: () => credentialFor([`mqtt://${edge.address}`, `ws://${edge.address}`]),
    onPush: () => {},
  });
  for (const [count, next] of [
    [1, 'denied'],
    [2, 'granted'],
  ] as const) {
    await expect.poll(() => addresses).toHaveLength(count);
    notifications.permission = next;
    permission.dispatchEvent(new Event('change'));
  }
  await expect.poll(() => addresses).toEqual([{ endpoint: 'e' }, { endpoint: 'e', muted: true }, { endpoint: 'e' }]);
});
