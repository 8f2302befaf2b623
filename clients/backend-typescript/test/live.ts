// Runs against real nodes. scripts/check-backends.sh compiles it outside the checkout, beside the installed package.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import type { Audience, Message, WakeResult } from 'carillon-backend';
import {
  BatchError,
  Carillon,
  days,
  fileCursor,
  NotFoundError,
  to,
  verifyWakes,
  verifyWebhook,
} from 'carillon-backend';
import { collect } from './collect.js';

const carillon = new Carillon({ app: 'typescript' });
const AWKWARD = 'é\\" or all, (a+b)&c=%41';
const ids = Array.from({ length: 1001 }, (_, index) => `tv-${index}`);
const tv = to.terminal('tv-0');
await carillon.call('Apps_Create', { name: 'typescript' });
await carillon.call('Terminals_Register', {
  terminals: [...ids.map((id) => ({ id, tags: { fw: '2.1' } })), { id: 'a/b:kick', alias: AWKWARD }],
});

test('lists page, and awkward names and bytes arrive unchanged', async () => {
  equal((await collect(carillon.terminals(to.compare('fw', '<', '2.3')))).length, ids.length);
  equal((await collect(carillon.terminals(to.user(AWKWARD)))).length, 1);
  equal((await carillon.call('Terminals_Get', { id: 'a/b:kick' })).alias, AWKWARD);
  const payload = Buffer.from([0, 255]);
  const { push } = await carillon.push(tv, { topic: 'raw', payload });
  deepEqual((await carillon.call('Archive_Content', { push })).payload, payload);
});

test('a certificate with another name is refused before anything is sent', async () => {
  const call = new Carillon({ serverName: 'other', timeoutMs: 300 }).push(tv, { title: 'Hello' });
  await rejects(call, { reason: 'CONNECTION_FAILED', outcomeUnknown: false });
});

test('a refusal in the second batch is thrown with its position', async () => {
  await rejects(
    carillon.pushAll([...ids, 'unknown'].map((id) => [to.terminal(id), { title: 'Hello' }])),
    (error: BatchError) => error.accepted.size === ids.length && error.failed.get(ids.length) instanceof NotFoundError,
  );
});

test('merged pushes get the responses and errors of single calls', async () => {
  await carillon.call('Apps_Create', { name: 'typescript-full', quotas: { storedBytes: 1 } });
  await carillon.call('Terminals_Register', { app: 'typescript-full', terminals: [{ id: 'tv-0' }] });
  await carillon.push(tv, { title: 'First', key: 'taken' });
  const wellFormed: [Audience, Message][] = [
    [tv, { title: 'Sent alone' }],
    [tv, { title: 'Default QoS' }],
    [tv, { topic: 'raw', text: 'QoS 0', qos: 0 }],
    [to.user(AWKWARD), { title: 'Hello' }],
    [tv, { title: 'First', key: 'taken' }],
    [tv, { title: 'Second', key: 'taken' }],
    [to.terminal('unknown'), { title: 'Hello' }],
    [tv, { topic: 'a/#', text: 'Hello' }],
    [tv, { title: 'Hello', app: 'typescript-full' } as Message],
  ];
  const outcomes = (client: Carillon, pushes: typeof wellFormed) =>
    Promise.all(
      pushes.map((push) =>
        client.push(...push).then(
          (response) => ({ ...response, push: 0 }),
          (error) => ({ ...error, message: error.message, key: typeof error.key }),
        ),
      ),
    );
  const single = new Carillon({ app: 'typescript', mergePushes: false });
  const malformed: [Audience, Message] = [tv, { titel: 'Hello' } as Message];
  for (const pushes of [wellFormed, [...wellFormed, malformed]]) {
    deepEqual(await outcomes(carillon, pushes), await outcomes(single, pushes));
  }
});

test('concurrent pushes with one key are accepted once', async () => {
  const keys = ['other', 'same', 'same', 'same'];
  const [, ...same] = await Promise.all(keys.map((key) => carillon.push(tv, { title: 'Hello', key })));
  equal(new Set(same.map(({ push }) => push)).size, 1);
  equal(same.filter(({ repeated }) => !repeated).length, 1);
});

test("a node's webhook post verifies", async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const posted = once(server, 'request');
  const { secret } = await carillon.call('Apps_SetWebhook', {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
  });
  await carillon.push(tv, { title: 'Hello' });
  const [request] = await posted;
  equal(verifyWebhook(secret, request.headers, await buffer(request)).type, 'carillon.receipts');
  await carillon.call('Apps_RemoveWebhook', {});
});

test('an imported device is found, woken through the webhook, confirmed and recalled', async (t) => {
  const carillon = new Carillon({ app: 'typescript-wakes' });
  await carillon.call('Apps_Create', { name: 'typescript-wakes' });
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const posted = once(server, 'request');
  const [url, secret] = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`, `whsec_${btoa('k'.repeat(24))}`];
  await carillon.call('Wakes_SetService', { webhook: { url, secret, channels: ['huawei=10'] } });

  const native = 'NATIVE_APP_PLATFORM' as const;
  const devices = ids.map((id) => ({ id, address: { kind: 'webhook', token: `huawei:${id}`, native } }));
  equal((await carillon.importDevices(devices)).added, ids.length);
  equal((await carillon.findTerminal('webhook', 'huawei:tv-0'))?.id, 'tv-0');
  equal(await carillon.findTerminal('webhook', 'huawei:other'), null);

  const shown = {
    title: 'Ring',
    badge: 0,
    sound: 'none',
    channel: 'c',
    thread: 't',
    actions: [{ id: 'a', title: 'A' }],
  };
  const { push } = await carillon.push(tv.intersect(to.address('native')), {
    ...shown,
    interruption: 'INTERRUPTION_TIME_SENSITIVE',
    wake: { overrides: { webhook: '{"template":"7"}' } },
  });
  const [request, response] = await posted;
  const { key, notification, options } = verifyWakes(secret, request.headers, await buffer(request)).data.wakes[0]!;
  deepEqual([notification, options], [{ ...shown, interruption: 'time-sensitive' }, { template: '7' }]);
  response.end(JSON.stringify({ results: [{ key, result: 'accepted' } satisfies WakeResult] }));
  equal(await carillon.confirmWakes([key]), 1);
  const { delivered, recallWake } = await carillon.recall(push, { wake: true });
  deepEqual([delivered, recallWake > push], [1, true]);
  const quiet = await carillon.campaign('quiet', tv, { title: 'Hello', noWake: true });
  deepEqual(quiet.accepted.warnings, []);
  ok((await quiet.recall({ wake: true })).status?.recallWake);
});

test('a user leaves nothing to the next, and cannot renew', async () => {
  await carillon.signIn('box', 'u1');
  const { push } = await carillon.push(to.user('u1'), { title: 'Shipped' });
  await carillon.signIn('box', 'u2');
  equal((await carillon.status(push)).dropped, 1);
  equal(await carillon.renew('box', 'u1'), null);
  ok(await carillon.renew('box', 'u2'));
  ok((await carillon.signOut('box', 'u2')).signedOut);
});

test('a campaign and its reminder are sent once, and recalled together', async () => {
  await carillon.signIn('phone', 'u3', { language: 'es', timeZone: 'Europe/Madrid', tags: { plan: 'plus' } });
  const audience = to.hasTag('plan').intersect(to.language('es')).intersect(to.zone('Europe/Madrid'));
  for (const repeated of [false, true]) {
    const sale = await carillon.campaign('sale', audience, { title: 'Sale', texts: { es: { title: 'Rebajas' } } });
    equal((await sale.remind({ afterMs: days(2), title: 'Last day' })).repeated, repeated);
    equal((await sale.status('language')).rows[0]?.name, 'es');
    if (repeated) equal((await sale.recall()).pushes, 2);
  }
});

test('a record applies to a later device, and its user is exported and erased', async () => {
  const user = `${AWKWARD}/:erase`;
  await carillon.setUser(user, { tags: { first_name: 'Ana', team: 'red' }, language: 'es' });
  await carillon.setUser(user, { removeTags: ['team'] });
  await carillon.signIn('tablet', user);
  deepEqual((await carillon.call('Terminals_Get', { id: 'tablet' })).tags, { first_name: 'Ana' });
  equal((await carillon.getUser(user)).language, 'es');

  // More pushes than one page of an export holds.
  const sent = await carillon.pushAll(ids.slice(0, 250).map((title) => [to.user(user), { title }]));
  const { record, devices, pushes } = await carillon.exportUser(user);
  deepEqual([record?.tags, devices.map(({ id }) => id)], [{ first_name: 'Ana' }, ['tablet']]);
  deepEqual(new Set(pushes.map(({ push }) => push)), new Set(sent.map(({ push }) => push)));
  equal((await collect(carillon.pushes({ user }))).length, sent.length);

  deepEqual(await carillon.eraseUser(user), { deletedDevices: 1, hasOptOuts: false });
  const left = await carillon.exportUser(user);
  deepEqual([left.record?.tags, left.devices, left.pushes], [{}, [], []]);
});

test('only `userWhenDue` leaves the devices of a scheduled push open', async () => {
  await carillon.signIn('watch', 'u4');
  const message = { title: 'Later', at: new Date(Date.now() + days(1)) };
  const awaits = async (audience: Audience) =>
    (await carillon.explain((await carillon.push(audience, message)).push, 'watch')).awaitsAudience;
  deepEqual([await awaits(to.user('u4')), await awaits(to.userWhenDue('u4'))], [false, true]);
});

test('a campaign is counted by variant, and a cap stops the next push', async () => {
  const carillon = new Carillon({ app: 'typescript-caps' });
  await carillon.call('Apps_Create', { name: 'typescript-caps', sending: { caps: 'marketing=1/1d' } });
  await carillon.call('Terminals_Register', { terminals: ids.slice(0, 100).map((id) => ({ id, alias: id })) });
  const sale = await carillon.campaign('sale', to.everyone(), {
    title: 'Sale',
    category: 'marketing',
    variants: [
      { name: 'urgent', text: { title: 'Today only' }, texts: { es: { title: 'Solo hoy' } } },
      { name: 'control', holdout: true },
    ],
  });
  const { rows } = await sale.status('variant');
  const { urgent, control } = Object.fromEntries(rows.map(({ name, audience }) => [name, audience]));
  deepEqual((await carillon.status(sale.accepted.push)).droppedByReason, { 'held-out': control });
  equal((await carillon.call('Pushes_DryRun', { audience: to.everyone(), category: 'marketing' })).capped, urgent);
  const { push } = await carillon.push(to.everyone(), { title: 'More', category: 'marketing' });
  deepEqual((await carillon.status(push)).droppedByReason, { capped: urgent });
  equal((await carillon.call('Archive_Overview', {})).users, 100);
});

test('a user without a device is handed over with a filled template and an empty terminal', async (t) => {
  const carillon = new Carillon({ app: 'typescript-sms' });
  await carillon.call('Apps_Create', { name: 'typescript-sms', sending: { fallbackPer: 'FALLBACK_PER_USER' } });
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const posted = once(server, 'request');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { secret } = await carillon.call('Fallbacks_SetWebhook', { url });
  await carillon.setUser('u5', { tags: { first_name: 'Ana' } });
  const message = { title: 'Hello, {{first_name}}', template: true, fallback: { afterMs: 1000 } };
  const { push } = await carillon.push(to.user('u5'), message);
  const [request, response] = await posted;
  const post = verifyWebhook(secret, request.headers, await buffer(request));
  response.end();
  ok(post.type === 'carillon.fallback');
  const { key, terminal, reason, notification } = post.data.items[0]!;
  deepEqual([key, terminal, reason, notification], [`${push}:u5`, '', 'no-device', { title: 'Hello, Ana' }]);
});

test('pushes are accepted once while the leader is killed, and receipts resume', async () => {
  const cursor = fileCursor('cursor');
  await collect(carillon.receipts({ cursor, fromNow: true }));
  const calls = ids.slice(0, 30).map(async (id) => (await carillon.push(to.terminal(id), { title: 'Hello' })).push);
  await Promise.race(calls);
  process.kill(Number(process.env.LEADER_PID), 'SIGKILL');
  const sent = [...(await Promise.all(calls)), (await carillon.push(tv, { title: 'Again' })).push];
  const accepted = (await collect(carillon.receipts({ cursor }))).filter(({ state }) => state === 'accepted');
  deepEqual(new Set(accepted.map(({ push }) => push)), new Set(sent));
});
