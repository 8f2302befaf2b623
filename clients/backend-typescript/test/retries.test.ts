import { beforeEach, expect, test, vi } from 'vitest';
import { BatchError, LimitError, NotFoundError, to, UnavailableError } from '../src/index.js';
import { client, dead, hangUp, mock, refuse } from './mock.js';

const clock = vi.hoisted(() => ({ ms: 0 }));
vi.mock('node:timers/promises', () => ({ setTimeout: async (ms: number) => (clock.ms += ms) }));
beforeEach(() => {
  clock.ms = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => clock.ms);
});

const PUSH = [to.user('u7'), { title: 'Hello' }] as const;
const ACCEPTED = { code: 0, response: { push: '1' } };
const caught = (call: Promise<unknown>) =>
  call.then(
    () => expect.unreachable(),
    (error) => error,
  );

test('a lost push goes to the next node with the same key, and the next push has another', async () => {
  const [first, second] = [await mock(hangUp), await mock({ push: '7' })];
  const carillon = client([first.address, second.address]);
  expect(await carillon.push(...PUSH)).toEqual({ push: 7 });
  await carillon.push(...PUSH);
  expect(first.bodies).toEqual([second.bodies[0]]);
  expect(second.bodies[0]!.idempotencyKey).not.toBe(second.bodies[1]!.idempotencyKey);
});

test('a frozen node does not hold a call for ever', async () => {
  const { address } = await mock(() => {});
  await expect(client([address], { timeoutMs: 20 }).status(1)).rejects.toThrow(UnavailableError);
});

test('an unsafe call is retried only while it certainly did nothing', async () => {
  const node = await mock(refuse('UNAVAILABLE', 'NO_LEADER'), hangUp, {});
  const error = await caught(client([await dead(), node.address]).call('Pushes_Resume', { push: 1 }));
  expect([error.outcomeUnknown, node.urls.length]).toEqual([true, 2]);
});

test("a proxy's 503 does not prove that nothing was done", async () => {
  const { carillon } = await mock((response) => response.writeHead(503).end('<html>'), {});
  expect(await caught(carillon.call('Pushes_Resume', { push: 1 }))).toMatchObject({
    reason: 'UNEXPECTED_RESPONSE',
    outcomeUnknown: true,
  });
});

test('retries end with the timeout, and the error remembers a lost attempt and its key', async () => {
  const { carillon, bodies } = await mock(hangUp, refuse('UNAVAILABLE', 'NO_LEADER', '9'));
  expect(await caught(carillon.push(...PUSH))).toMatchObject({ outcomeUnknown: true, key: bodies[0]!.idempotencyKey });
  expect(clock.ms).toBeLessThan(30_000);
});

test('Retry-After is waited for, unless it exceeds the timeout', async () => {
  const { carillon } = await mock(...['5', '60'].map((s) => refuse('RESOURCE_EXHAUSTED', 'RATE_EXCEEDED', s)));
  expect(await caught(carillon.push(...PUSH))).toMatchObject({ retryAfterMs: 60_000, outcomeUnknown: false });
  expect(Math.floor(clock.ms / 1000)).toBe(5);
});

test('a full quota is not retried', async () => {
  const { carillon } = await mock(refuse('RESOURCE_EXHAUSTED', 'QUOTA_EXCEEDED'), {});
  await expect(carillon.push(...PUSH)).rejects.toThrow(LimitError);
});

test('a repeated sign-in keeps the time of its first attempt', async () => {
  const { carillon, bodies } = await mock(hangUp, { credential: { expires: '9' } });
  expect(await carillon.signIn('tv', 'u7')).toEqual({ expires: 9 });
  expect(bodies).toEqual([{ app: 'shop', user: 'u7', requestedAtMs: expect.any(Number) }, bodies[0]]);
});

test('a batch repeats only its transient failures, and throws its refusals', async () => {
  const limited = { code: 8, reason: 'RATE_EXCEEDED', metadata: { waitMs: '2000' } };
  const { carillon, bodies } = await mock({ results: [ACCEPTED, { code: 5 }, limited] }, { results: [ACCEPTED] });
  const error: BatchError = await caught(carillon.pushAll([PUSH, PUSH, PUSH]));
  expect([...error.accepted.keys()]).toEqual([0, 2]);
  expect(error.failed.get(1)).toBeInstanceOf(NotFoundError);
  expect(bodies[1]!.requests).toEqual([bodies[0]!.requests[2]]);
  expect(clock.ms).toBeGreaterThan(2000);
});

test('batches are split by size, and an outage tells accepted, uncertain and unsent pushes apart', async () => {
  const { carillon } = await mock({ results: [ACCEPTED] }, refuse('UNKNOWN', 'OUTCOME_UNKNOWN', '60'));
  const error: BatchError = await caught(carillon.pushAll(Array(3).fill([PUSH[0], { text: 'é'.repeat(2 ** 18) }])));
  expect([...error.accepted.keys()]).toEqual([0]);
  expect([...error.failed.values()].map((failure) => failure.outcomeUnknown)).toEqual([true, false]);
});

test('a follower outlasts an outage, but not a failure of its first call', async () => {
  const outage = refuse('UNAVAILABLE', 'NO_LEADER', '60');
  const { carillon } = await mock(outage, { cursor: 'a', events: [] }, outage, { cursor: 'b', events: [{ id: '1' }] });
  await expect(carillon.events({ follow: true }).next()).rejects.toThrow(UnavailableError);
  expect((await carillon.events({ follow: true }).next()).value).toEqual({ id: 1 });
});
