import type { ServerResponse } from 'node:http';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { type Carillon, InvalidRequestError, LimitError, NotFoundError, to, type Types } from '../src/index.js';
import { client, type Handler, hangUp, mock, refuse, type Reply } from './mock.js';

const sleeps = vi.hoisted((): number[] => []);
vi.mock('node:timers/promises', () => ({ setTimeout: async (ms: number) => sleeps.push(ms) }));
beforeEach(() => {
  sleeps.length = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => sleeps.reduce((sum, ms) => sum + ms, 0));
  // No timer fires unless a test says so.
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
});
afterEach(() => void vi.useRealTimers());

const USER = to.user('u7');
const accepted = (push: Types['PushRequest']) => ({ push: push.text });
const refused = (code: number, reason: string, metadata = {}) => ({ code, reason, message: 'refused', metadata });

/** Accepts every push, with its text as its id. */
const accept: Handler = (response, body) =>
  response.end(
    JSON.stringify(
      body.requests
        ? { results: body.requests.map((push) => ({ code: 0, response: accepted(push) })) }
        : accepted(body),
    ),
  );

/** Pushes the texts 0, 1, ... concurrently, and returns each call's id or error. The first is sent alone. */
function pushes(carillon: Carillon, count: number) {
  return Promise.all(
    Array.from({ length: count }, (_, index) =>
      carillon.push(USER, { text: String(index) }).then(
        ({ push }) => push,
        (error) => error,
      ),
    ),
  );
}

test('lone pushes are single calls that wait for no timer', async () => {
  const { carillon, urls } = await mock(accept);
  for (const text of ['1', '2']) await carillon.push(USER, { text });
  expect(urls).toEqual(['/v1/pushes', '/v1/pushes']);
});

test('concurrent pushes share a request, gain no fields, get their own responses and leave no timer', async () => {
  const { carillon, urls, bodies } = await mock(accept);
  expect(await pushes(carillon, 4)).toEqual([0, 1, 2, 3]);
  expect(urls).toEqual(['/v1/pushes', '/v1/pushes:batch']);
  expect(bodies[1]!.requests[0]).toEqual({ ...bodies[0], text: '1', idempotencyKey: expect.any(String) });
  expect(vi.getTimerCount()).toBe(0);
});

test('without mergePushes, each push has its own request', async () => {
  const { address, urls } = await mock(accept);
  await pushes(client([address], { mergePushes: false }), 3);
  expect(urls).toEqual(Array(3).fill('/v1/pushes'));
});

test('a batch has at most 100 pushes', async () => {
  const { carillon, bodies } = await mock(accept);
  await pushes(carillon, 251);
  expect(bodies.map((body) => body.requests?.length ?? 1).sort((a, b) => a - b)).toEqual([1, 50, 100, 100]);
});

test.each([
  ['a broad audience', USER.union(to.everyone()), {}],
  ['a large body', USER, { body: 'é'.repeat(4096) }],
  ['nowOrNever', USER, { nowOrNever: true }],
])('a push with %s is not merged', async (_, audience, message) => {
  const { carillon, urls } = await mock({});
  await Promise.all([1, 2, 3].map(() => carillon.push(audience, message)));
  expect(urls).toEqual(Array(3).fill('/v1/pushes'));
});

test('a stuck request holds later pushes for 3 ms', async () => {
  let arrived!: (response: ServerResponse) => void;
  const response = new Promise<ServerResponse>((resolve) => (arrived = resolve));
  const { carillon } = await mock(arrived, accept);
  const stuck = carillon.push(USER, {});
  await response;
  const later = pushes(carillon, 2);
  vi.advanceTimersByTime(3);
  expect(await later).toEqual([0, 1]);
  (await response).end('{}');
  await stuck;
});

test('a waiting push is sent as it was at its call, and one that cannot be encoded fails alone', async () => {
  const { carillon, bodies } = await mock(accept);
  const labels = { order: 'a' };
  const calls = [pushes(carillon, 2), carillon.push(USER, { labels })];
  labels.order = 'b';
  await expect(carillon.push(USER, { ttlMs: NaN })).rejects.toThrow(RangeError);
  await Promise.all(calls);
  expect(bodies[1]!.requests.map((push) => push.labels)).toEqual([undefined, { order: 'a' }]);
});

test('a refusal in a batch is the error of its own call only', async () => {
  const results = [refused(5, 'TERMINAL_NOT_FOUND', { id: 'tv' }), { code: 0, response: { push: '2' } }];
  const { carillon, bodies } = await mock(accept, { results });
  const [, error, other] = await pushes(carillon, 3);
  expect(error).toBeInstanceOf(NotFoundError);
  expect(error).toMatchObject({
    code: 'NOT_FOUND',
    reason: 'TERMINAL_NOT_FOUND',
    metadata: { id: 'tv' },
    key: bodies[1]!.requests[0]!.idempotencyKey,
    outcomeUnknown: false,
    retryAfterMs: 0,
  });
  expect([other, bodies.length]).toEqual([2, 2]);
});

test('a rate limit in a batch is waited for in whole seconds, unless it exceeds the timeout', async () => {
  const results = ['1200', '59001'].map((waitMs) => refused(8, 'RATE_EXCEEDED', { waitMs }));
  const { carillon, bodies } = await mock(accept, { results }, accept);
  expect(await pushes(carillon, 3)).toMatchObject([0, 1, { retryAfterMs: 60_000, outcomeUnknown: false }]);
  expect(sleeps.map((ms) => Math.floor(ms / 1000))).toEqual([2]);
  expect(bodies.slice(2)).toEqual([bodies[1]!.requests[0]]);
});

test('a push over a quota is sent alone to learn its delay, and an unknown outcome is remembered', async () => {
  const results = [refused(2, 'OUTCOME_UNKNOWN'), refused(8, 'QUOTA_EXCEEDED')];
  const { carillon } = await mock(accept, { results }, refuse('RESOURCE_EXHAUSTED', 'QUOTA_EXCEEDED', '60'));
  const errors = (await pushes(carillon, 3)).slice(1);
  expect(errors.every((error) => error instanceof LimitError && error.retryAfterMs === 60_000)).toBe(true);
  expect(errors.map((error) => error.outcomeUnknown)).toEqual([true, false]);
});

test.each<[string, Reply]>([
  ['as a whole', refuse('RESOURCE_EXHAUSTED', 'TOO_MANY_CALLS', '1')],
  ['push by push', { results: [refused(8, 'TOO_MANY_CALLS'), refused(14, 'NO_LEADER')] }],
])('if a busy node refuses a batch %s, each push waits before it is retried', async (_, reply) => {
  const { carillon } = await mock(accept, reply, accept);
  expect(await pushes(carillon, 3)).toEqual([0, 1, 2]);
  expect(sleeps.map((ms) => Math.floor(ms / 1000))).toEqual([1, 1]);
});

test.each<[string, Reply, boolean]>([
  ['is malformed', refuse('INVALID_ARGUMENT', 'REQUEST_MALFORMED'), false],
  ['is too large for a node', refuse('RESOURCE_EXHAUSTED', 'REQUEST_TOO_LARGE'), false],
  ['is too large for a proxy', (response) => response.writeHead(413).end(), true],
  ['gets too few results', { results: [] }, true],
])('if a batch %s, its pushes are sent alone immediately', async (_, reply, outcomeUnknown) => {
  const malformed = refuse('INVALID_ARGUMENT', 'REQUEST_MALFORMED');
  const { carillon, bodies } = await mock(accept, reply, (response, body) =>
    (body.text === '1' ? malformed : accept)(response, body),
  );
  const [, error, other] = await pushes(carillon, 3);
  expect(error).toBeInstanceOf(InvalidRequestError);
  expect([error.outcomeUnknown, other, sleeps]).toEqual([outcomeUnknown, 2, []]);
  expect(new Set(bodies.slice(2))).toEqual(new Set(bodies[1]!.requests));
});

test('the pushes of a lost batch go to the next node with the same keys', async () => {
  const [first, second] = [await mock(accept, hangUp), await mock(accept)];
  expect(await pushes(client([first.address, second.address]), 3)).toEqual([0, 1, 2]);
  expect(new Set(second.bodies)).toEqual(new Set(first.bodies[1]!.requests));
});

test('an outage gives each call of a batch its own error', async () => {
  const { carillon, bodies } = await mock(accept, refuse('UNKNOWN', 'OUTCOME_UNKNOWN', '60'));
  expect((await pushes(carillon, 3)).slice(1)).toMatchObject(
    bodies[1]!.requests.map((push) => ({ key: push.idempotencyKey, outcomeUnknown: true, retryAfterMs: 60_000 })),
  );
});
