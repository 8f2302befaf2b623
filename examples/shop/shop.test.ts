// Runs the shop against real nodes, in a temporary app.

import { deepEqual, equal, throws } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Carillon, hours, minutes, to, WebhookVerificationError } from 'carillon-backend';
import { fileStore } from 'carillon-client/node';
import { Device } from './device.js';

// These zones are 25 hours apart, so on one day 9:00 has always passed in the east and is still ahead in the west.
const EAST = 'Pacific/Kiritimati';
const WEST = 'Pacific/Pago_Pago';
const day = new Date(Date.now() + hours(14 - 9)).toISOString().slice(0, 10);

const app = `shop-${randomUUID().slice(0, 8)}`;
const admin = new Carillon({ app });
await admin.call('Apps_Create', { name: app, aliasChange: 'LOGOUT' });
// The shop's pushes wake, which needs a push service. No device here has an address, so none is called.
await admin.call('Wakes_SetService', { webpush: { subject: 'mailto:ops@example.com' } });
const { token } = await admin.call('Apps_IssueToken', { name: 'shop', scopes: ['send', 'terminals'] });
// The back-end reads its environment when it is loaded.
Object.assign(process.env, { CARILLON_APP: app, CARILLON_TOKEN: token });
const shop = await import('./backend.js');

const stores = await mkdtemp(join(tmpdir(), 'shop-'));
const devices: Device[] = [];
after(async () => {
  await Promise.all(devices.map(({ terminal }) => terminal.close()));
  await rm(stores, { recursive: true });
  await admin.call('Apps_Delete', { name: app, confirm: app });
});

async function eventually(read: () => unknown, expected: unknown): Promise<void> {
  const deadline = Date.now() + minutes(1);
  while (!isDeepStrictEqual(await read(), expected) && Date.now() < deadline) await setTimeout(50);
  deepEqual(await read(), expected);
}

const shows = (device: Device, ...titles: string[]) => eventually(() => [...device.screen.values()], titles);

async function signIn(id: string, user: string, plan = 'basic', language = 'en', timeZone = EAST): Promise<Device> {
  await shop.signIn(id, user, plan);
  const device = new Device(fileStore(join(stores, id)), () => shop.renew(id, user), { language, timeZone });
  devices.push(device);
  await eventually(async () => {
    const terminal = await admin.call('Terminals_Get', { id });
    return [terminal.language, terminal.timeZone];
  }, [language, timeZone]);
  return device;
}

test("an order notice waits for the user's first device, and is sent once", async () => {
  await shop.orderShipped('u1', 1);
  equal((await shop.orderShipped('u1', 1)).repeated, true);
  await shows(await signIn('phone-1', 'u1'), 'Order 1 has shipped');
});

test('an order notice wakes a device that is not connected', async () => {
  await shop.signIn('asleep', 'u12', 'basic');
  const { push } = await shop.orderShipped('u12', 12);
  await eventually(async () => (await admin.status(push)).wake?.unwakeableByReason, { 'no-address': 1 });
});

test('a notice that is opened on the phone leaves the television', async () => {
  const [phone, tv] = await Promise.all([signIn('phone-2', 'u2'), signIn('tv-2', 'u2')]);
  const { push } = await shop.orderShipped('u2', 2);
  for (const device of [phone, tv]) await shows(device, 'Order 2 has shipped');
  await phone.tap(String(push));
  await shows(tv);
});

test('a shared box passes nothing to its next user, and stops at a sign-out', async () => {
  await shop.signIn('box', 'u3', 'basic');
  await shop.orderShipped('u3', 3);
  const box = await signIn('box', 'u4');
  equal(await shop.renew('box', 'u3'), null);
  await shop.orderShipped('u4', 4);
  await shows(box, 'Order 4 has shipped');
  await shop.signOut('box', 'u4');
  await eventually(() => box.terminal.state, 'signed-out');
  await shows(box);
});

test('a sale is one push', async (t) => {
  const [phone, tv, french, german, western, optedOut] = await Promise.all([
    signIn('phone-5', 'u5', 'plus', 'es-MX'),
    signIn('tv-5', 'u5', 'plus', 'es'),
    signIn('phone-6', 'u6', 'plus', 'fr'),
    signIn('phone-7', 'u7', 'plus', 'de'),
    signIn('phone-8', 'u8', 'plus', 'en', WEST),
    signIn('phone-9', 'u9', 'plus'),
  ]);
  await shop.leaveMarketing('u9');
  const { sale, reminder } = await shop.announceSale(day);
  const { push } = sale.accepted;

  await t.test('each device shows its own language, or else English', async () => {
    await Promise.all([shows(phone, 'Rebajas'), shows(tv, 'Rebajas'), shows(french, 'Soldes'), shows(german, 'Sale')]);
  });

  await t.test('it waits for 9:00 in the west', async () => {
    equal((await admin.explain(push, 'phone-8')).releaseAtMs, Date.parse(`${day}T09:00-11:00`));
    await shows(western);
  });

  await t.test('a user who has left marketing gets only order notices', async () => {
    await shop.orderShipped('u9', 9);
    await shows(optedOut, 'Order 9 has shipped');
  });

  await t.test('the reminder spares all devices of a user who has opened, and the next user of a device', async () => {
    await eventually(async () => (await admin.status(push)).delivered, 4);
    await phone.tap(String(push));
    await eventually(async () => (await sale.status('user')).total?.opened, 1);
    await shop.signIn('phone-7', 'u10', 'basic');
    const audience = to.expression((await admin.status(reminder.push)).to);
    deepEqual((await admin.call('Pushes_DryRun', { audience, sample: 10 })).sample, ['phone-6']);
  });
});

test('the webhook reports who has opened a notice, and a changed post is refused', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const posted = once(server, 'request');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { secret } = await admin.call('Apps_SetWebhook', { url, expand: true, states: ['opened'] });

  const phone = await signIn('phone-11', 'u11');
  const { push } = await shop.orderShipped('u11', 11);
  await shows(phone, 'Order 11 has shipped');
  await phone.tap(String(push));

  const [request] = await posted;
  const body = await buffer(request);
  const [receipt] = shop.readReceipts(secret, request.headers, body);
  deepEqual([receipt?.push, receipt?.ids], [push, ['phone-11']]);
  throws(() => shop.readReceipts(secret, request.headers, body.subarray(1)), WebhookVerificationError);
});
