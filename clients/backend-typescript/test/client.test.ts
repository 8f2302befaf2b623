import { inspect } from 'node:util';
import { Webhook } from 'standardwebhooks';
import { expect, test, vi } from 'vitest';
import { resolve } from '../src/config.js';
import {
  days,
  GapError,
  hours,
  type Message,
  to,
  verifyWakes,
  verifyWebhook,
  WebhookVerificationError,
} from '../src/index.js';
import { collect } from './collect.js';
import { mock, refuse } from './mock.js';

test('values cannot change the structure of an audience', () => {
  expect(to.user('x\\" or all').expression).toBe('alias:"x\\\\\\" or all"');
  expect(to.userWhenDue('x" or all').expression).toBe('user:"x\\" or all"');
  expect(() => to.compare('fw', '<', '1 or all')).toThrow(TypeError);
  expect(() => to.address('any or all' as 'any')).toThrow(TypeError);
  expect(() => to.user()).toThrow(TypeError);
});

test('audiences keep their grouping, and chains stay flat', () => {
  const all = to.everyone();
  expect(all.union(all).union(all).except(all.intersect(all)).expression).toBe(
    '(all or all or all) and not (all and all)',
  );
});

test('a missing audience, id or user never means everybody', async () => {
  const { carillon } = await mock({});
  await expect(carillon.terminals(undefined!).next()).rejects.toThrow('expected an audience');
  await expect(carillon.call('Terminals_Get', { id: '' })).rejects.toThrow('needs `id`');
  await expect(carillon.signOut('tv', '')).rejects.toThrow('needs the user');
  await expect(carillon.eraseUser('')).rejects.toThrow('needs `user`');
});

test('64-bit integers become numbers or errors, and digits in text stay text', async () => {
  const { carillon } = await mock(
    { push: '9007199254740991', droppedByReason: { offline: '2' }, labels: { push: '7' } },
    { push: '9007199254740993' },
  );
  expect(await carillon.status(1)).toEqual({
    push: 2 ** 53 - 1,
    droppedByReason: { offline: 2 },
    labels: { push: '7' },
  });
  await expect(carillon.status(1)).rejects.toThrow(RangeError);
  await expect(carillon.push(to.everyone(), { ttlMs: NaN })).rejects.toThrow('NaN');
});

test('only loopback addresses default to plain HTTP, and printing a client shows no token', async () => {
  const { urls } = resolve({ nodes: ['127.0.0.1:1', 'push.example:1'], token: 't', ca: '' });
  expect(urls.map((url) => url.protocol)).toEqual(['http:', 'https:']);
  expect(inspect((await mock()).carillon, { depth: null })).not.toContain('secret');
});

test('a generated key is a UUID of version 7 that starts with the time', async () => {
  const { carillon, bodies } = await mock({});
  vi.spyOn(Date, 'now').mockReturnValue(0x0123456789ab);
  await carillon.push(to.everyone(), {});
  await carillon.push(to.everyone(), {});
  expect(bodies[0]!.idempotencyKey).toMatch(/^01234567-89ab-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
  expect(bodies[1]!.idempotencyKey).not.toBe(bodies[0]!.idempotencyKey);
});

test('paging continues past an empty page', async () => {
  const { carillon, urls } = await mock({ pushes: [], next: '5' }, { pushes: [{}], next: '0' });
  expect(await collect(carillon.pushes())).toHaveLength(1);
  expect(urls[1]).toContain('before=5');
});

test('a cursor is saved only after its items were handled, and a gap must be acknowledged', async () => {
  const { carillon } = await mock({ cursor: 'b', events: [{}], missed: true });
  const cursor = { load: () => 'a', save: vi.fn() };
  await expect(carillon.events({ cursor }).next()).rejects.toThrow(GapError);
  const events = carillon.events({ cursor, onGap: () => {} });
  await events.next();
  expect(cursor.save).not.toHaveBeenCalled();
  await events.next();
  expect(cursor.save).toHaveBeenCalledWith('b');
});

test('renewal returns null only if the user is signed out', async () => {
  const { carillon } = await mock(
    refuse('FAILED_PRECONDITION', 'NOT_SIGNED_IN'),
    refuse('UNAUTHENTICATED', 'TOKEN_EXPIRED'),
  );
  expect(await carillon.renew('tv', 'u7')).toBeNull();
  await expect(carillon.renew('tv', 'u7')).rejects.toThrow();
});

test("a reminder keeps its campaign's local time and category, and spares users who opened", async () => {
  const { carillon, bodies } = await mock({ push: '7' });
  const sale = await carillon.campaign('sale', to.everyone(), {
    title: 'Sale',
    texts: { es: { title: 'Rebajas' } },
    atLocal: '2027-03-27T09:00',
    ifPast: 'skip',
    category: 'marketing',
  });
  await sale.remind({ afterMs: days(2), title: 'Last day' });
  await sale.remind({ afterMs: hours(4), per: 'terminal', title: 'Today' });
  expect(bodies[0]).toMatchObject({
    idempotencyKey: 'campaign:sale',
    texts: { es: { notification: { title: 'Rebajas' } } },
    release: { ifPast: 'IF_PAST_SKIP' },
  });
  expect(bodies[1]).toEqual({
    app: 'shop',
    audience: { expression: 'delivered:7 and users(delivered:7) and not users(opened:7)' },
    lateAudience: true,
    notification: { title: 'Last day' },
    release: { atLocal: '2027-03-29T09:00:00' },
    category: 'marketing',
    labels: { campaign: 'sale' },
    idempotencyKey: 'reminder:7:172800000',
  });
  expect(bodies[2]!.audience).toEqual({
    expression: '(delivered:7 or pending:7) and users(delivered:7 or pending:7) and not opened:7',
  });
});

test.each([1, 2, 3])('a reminder neither overtakes nor misses zones that are postponed by %i days', async (late) => {
  const acceptedAtMs = String(Date.parse('2027-03-25T19:01Z') + days(late));
  const { carillon, bodies } = await mock({ push: '7', acceptedAtMs });
  const sale = await carillon.campaign('sale', to.everyone(), { atLocal: '2027-03-27T09:00', ifPast: 'next-day' });
  await expect(sale.remind({ afterMs: days(late) })).rejects.toThrow(`must exceed days(${late})`);
  await sale.remind({ afterMs: days(late + 1) });
  expect(bodies.at(-1)!.audience).toEqual({ expression: expect.stringContaining('pending:7') });
});

test('a webhook post is refused if it is changed, old or unsigned', () => {
  const secret = `whsec_${btoa('k'.repeat(24))}`;
  const signed = (at: Date) =>
    new Headers({
      'Webhook-Id': 'm',
      'Webhook-Timestamp': String(Math.floor(+at / 1000)),
      'Webhook-Signature': `v1,b2xk ${new Webhook(secret).sign('m', at, '{}')}`,
    });
  expect(verifyWebhook(secret, signed(new Date()), '{}')).toEqual({});
  expect(() => verifyWakes(secret, signed(new Date()), '{}')).toThrow('carillon.wakes');
  expect(() => verifyWakes(secret, {}, '{"type":"carillon.wakes"}')).toThrow(WebhookVerificationError);
  expect(() => verifyWebhook(secret, signed(new Date()), '{ }')).toThrow(WebhookVerificationError);
  expect(() => verifyWebhook(secret, signed(new Date(1000)), '{}')).toThrow(WebhookVerificationError);
  expect(() => verifyWebhook(secret, {}, '{}')).toThrow(WebhookVerificationError);
});

test('a reminder declines a wake like its campaign, unless it makes its own choice', async () => {
  const { carillon, bodies } = await mock({ push: '7', acceptedAtMs: '0' });
  const choices = async (message: Message, reminder: Message) => {
    await (await carillon.campaign('sale', to.everyone(), message)).remind({ afterMs: 1, ...reminder });
    const { wake, noWake } = bodies.at(-1)!;
    return { wake, noWake };
  };
  expect(await choices({ noWake: true }, {})).toEqual({ noWake: true });
  expect(await choices({ noWake: true }, { wake: {} })).toEqual({ wake: {} });
  expect(await choices({ wake: {} }, { noWake: true })).toEqual({ noWake: true });
});

test('an import that fails says how many devices are imported', async () => {
  const { carillon } = await mock({ added: '1000' }, refuse('INVALID_ARGUMENT', 'FIELD_INVALID'));
  await expect(carillon.importDevices(Array(1001).fill({ id: 'a' }))).rejects.toMatchObject({
    message: expect.stringContaining('first 1000 devices'),
    metadata: { imported: '1000' },
  });
});

test('only an unknown address is found as null', async () => {
  const { carillon } = await mock(refuse('NOT_FOUND', 'WAKE_ADDRESS_NOT_FOUND'), refuse('NOT_FOUND', 'APP_NOT_FOUND'));
  expect(await carillon.findTerminal('fcm', 'a')).toBeNull();
  await expect(carillon.findTerminal('fcm', 'a')).rejects.toThrow();
});

test('an export joins its pages, also past an empty one', async () => {
  const { carillon, bodies } = await mock(
    { record: { user: 'u7' }, optedOut: true, pushes: [{ push: '9' }], events: [], next: 'a' },
    { optedOut: false, pushes: [], events: [], next: 'b' },
    { optedOut: false, pushes: [{ push: '8' }], events: [{ id: '1' }], next: '' },
  );
  expect(await carillon.exportUser('u7')).toEqual({
    record: { user: 'u7' },
    optedOut: true,
    pushes: [{ push: 9 }, { push: 8 }],
    events: [{ id: 1 }],
    next: '',
  });
  expect(bodies).toMatchObject([{}, { after: 'a' }, { after: 'b' }]);
});

test('the texts of a variant are written like translations', async () => {
  const { carillon, bodies } = await mock({});
  await carillon.push(to.everyone(), {
    variants: [
      { name: 'a', percent: 90, text: { title: 'Sale' }, texts: { es: 'Rebajas', fr: Buffer.from([255]) } },
      { name: 'b', text: '' },
      { name: 'c', holdout: true },
    ],
  });
  expect(bodies[0]!.variants).toEqual([
    {
      name: 'a',
      percent: 90,
      text: { notification: { title: 'Sale' } },
      texts: { es: { text: 'Rebajas' }, fr: { payload: '/w==' } },
    },
    { name: 'b', text: { text: '' } },
    { name: 'c', holdout: true },
  ]);
});

test('a reminder is a template like its campaign unless it declines, and inherits no variants', async () => {
  const { carillon, bodies } = await mock({ push: '7', acceptedAtMs: '0' });
  const sale = await carillon.campaign('sale', to.everyone(), { template: true, variants: [{ name: 'a' }] });
  await sale.remind({ afterMs: 1 });
  expect([bodies.at(-1)!.template, bodies.at(-1)!.variants]).toEqual([true, undefined]);
  await sale.remind({ afterMs: 1, template: false });
  expect(bodies.at(-1)!.template).toBe(false);
});
