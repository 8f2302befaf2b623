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
import { setUp } from './setup.js';

// These zones are 25 hours apart, so on one day 9:00 has always passed in the east and is still ahead in the west.
const EAST = 'Pacific/Kiritimati';
const WEST = 'Pacific/Pago_Pago';
const day = new Date(Date.now() + hours(14 - 9)).toISOString().slice(0, 10);

const app = `shop-${randomUUID().slice(0, 8)}`;
const admin = new Carillon({ app });
// No device here has an address, so the app's push service is never called.
const token = await setUp(app);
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
  await shop.saveAccount(user, { plan });
  await shop.signIn(id, user);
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
  await shop.signIn('asleep', 'u12');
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
  await shop.signIn('box', 'u3');
  await shop.orderShipped('u3', 3);
  const box = await signIn('box', 'u4');
  equal(await shop.renew('box', 'u3'), null);
  await shop.orderShipped('u4', 4);
  await shows(box, 'Order 4 has shipped');
  await shop.signOut('box', 'u4');
  await eventually(() => box.terminal.state, 'signed-out');
  await shows(box);
});

test("an offer has the name from the user's record on each device, and never the previous user's", async () => {
  await shop.saveAccount('u13', { plan: 'basic', name: 'Ana' });
  const [phone, tablet] = await Promise.all([signIn('phone-13', 'u13'), signIn('tablet-13', 'u13')]);
  await shop.offer('u13');
  for (const device of [phone, tablet]) await shows(device, '10% off for Ana');
  await shop.signOut('tablet-13', 'u13');
  await eventually(() => tablet.terminal.state, 'signed-out');
  await tablet.terminal.close();
  const passedOn = await signIn('tablet-13', 'u14');
  await shop.offer('u14');
  await shows(passedOn, '10% off for you');
});

test('a user gets two offers a day, and order notices beyond that', async () => {
  const phone = await signIn('phone-15', 'u15');
  await Promise.all([shop.offer('u15'), shop.offer('u15')]);
  const third = await shop.offer('u15');
  await shop.orderShipped('u15', 15);
  await shows(phone, '10% off for you', '10% off for you', 'Order 15 has shipped');
  equal((await admin.explain(third.push, 'phone-15')).explanation, 'CAPPED');
});

test('a closed account leaves no record, device or push', async () => {
  const phone = await signIn('phone-16', 'u16');
  await shop.orderShipped('u16', 16);
  await shows(phone, 'Order 16 has shipped');
  await shop.closeAccount('u16');
  const { record, devices, pushes } = await admin.exportUser('u16');
  deepEqual([record?.tags, devices, pushes], [{}, [], []]);
  await eventually(() => phone.terminal.state, 'signed-out');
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
    await shop.signIn('phone-7', 'u10');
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
