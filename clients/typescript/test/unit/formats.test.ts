import { expect, test, vi } from 'vitest';
import { chooseListeners, fetchCredential, renewalTime } from '../../src/credentials.js';
import { parseEnvelope, parsePublish, parseWake } from '../../src/push.js';
import { backoff } from '../../src/time.js';
import { credentialFor, envelope } from '../support/fixtures.js';

test.each([
  '',
  'null',
  '[]',
  '{"id":7,"tag":"t"}',
  '{"id":"18446744073709551616","tag":"t"}',
  '{"web_push":8030}',
  '{"carillon_id":"7"}',
  '{"carillon_id":7,"title":"T"}',
])('the wake %j is malformed', (body) => {
  expect(() => parseWake(body)).toThrow('malformed push');
});

test('a notification has only text, and one without a title is a payload', () => {
  const notification = { title: 'T', body: 1, data: { a: 'b', c: {} }, unknown: 'x' };
  expect(parseEnvelope(envelope('1', { notification })).notification).toEqual({ title: 'T', data: { a: 'b' } });
  expect(parseEnvelope(envelope('1', { notification: {} })).payload).toEqual(new TextEncoder().encode('{}'));
});

test.each([
  { body: 'B', url: 'https://a/', order: '7', actions: [{ action: 'go', title: 'Go', url: 'https://b/' }] },
  { alert: 'B', custom: { i: 'uuid', u: 'https://a/', a: { order: '7' } }, o: [{ i: 'go', n: 'Go', u: 'https://b/' }] },
])('the native wake %j is a notification', (more) => {
  const { push } = parseWake(JSON.stringify({ carillon_id: '9', title: 'T', tag: 'x', image: 'https://c/', ...more }));
  expect(push).toMatchObject({ id: '9', tag: 'x' });
  expect(push?.notification).toEqual({
    title: 'T',
    body: 'B',
    link: 'https://a/',
    image: 'https://c/',
    data: { order: '7' },
    actions: [{ id: 'go', title: 'Go', link: 'https://b/' }],
  });
});

test('a native wake that FCM has wrapped is a notification', () => {
  const notification = { title: 'T', body: 'B', tag: 'x', actions: [{ action: 'go', title: 'Go' }] };
  const data = { carillon_id: '9', link: 'https://a/', order: '7' };
  const { push } = parseWake(JSON.stringify({ from: '1', fcmMessageId: 'm', notification, data }));
  expect(push).toMatchObject({ id: '9', tag: 'x' });
  expect(push?.notification).toEqual({
    title: 'T',
    body: 'B',
    link: 'https://a/',
    data: { order: '7' },
    actions: [{ id: 'go', title: 'Go' }],
  });
});

test("the sender's data in a native wake is not taken for an id, a topic or another format", () => {
  const data = { id: '5', topic: 'other', custom: 'x', alert: 'y', web_push: '8030' };
  const { push } = parseWake(JSON.stringify({ carillon_id: '9', title: 'T', tag: 'x', silent: true, ...data }));
  expect(push).toMatchObject({ id: '9', topic: 'notifications', notification: { title: 'T', sound: 'none', data } });
});

test('a malformed button removes all, because reports name buttons by position', () => {
  const notification = { title: 'T', badge: -1, actions: [null, { id: 'a', title: 'A' }] };
  expect(parseEnvelope(envelope('1', { notification })).notification).toEqual({ title: 'T' });
});

test("a sender's properties cannot change a push's id", () => {
  const forged = '{"id":"99"}';
  const id = (push: string[], metadata: string[], granted: boolean) =>
    parsePublish(
      't',
      new Uint8Array(),
      { userProperties: { 'carillon-push': push, 'carillon-metadata': metadata } },
      granted,
    ).id;
  expect(id(['8', '99'], ['{"id":"7"}', forged], true)).toBe('7');
  expect(id(['0', '99'], [forged], true)).toBe('0');
  expect(id(['8'], [forged], false)).toBe('8');
});

test.each([0, 3599, 86_400, -86_400])('a credential is renewed in time by a clock that is %i s ahead', (skew) => {
  const now = vi.spyOn(Date, 'now').mockReturnValue((1e9 + skew) * 1000);
  const delay = renewalTime(credentialFor([], 3600, 1e9)) - Date.now();
  now.mockRestore();
  expect(delay).toBeGreaterThanOrEqual(1_800_000);
  expect(delay).toBeLessThanOrEqual(2_700_000);
});

test('a callback that returns only a token is told what to return', async () => {
  await expect(fetchCredential(() => 'token' as never)).rejects.toThrow('must return { terminal');
});

test('listeners without TLS are used only if there are no others', () => {
  const credential = credentialFor(['mqtt://a', 'mqtts://a', 'ws://a']);
  expect(chooseListeners(credential, ['mqtt', 'ws'])).toEqual(['mqtts://a']);
  expect(chooseListeners(credential, ['ws'])).toEqual(['ws://a']);
  expect(() => chooseListeners(credentialFor(['mqtt://a']), ['ws'])).toThrow('mqtt.wss_address');
});

test('the backoff is a random part of a wait that doubles up to 30 s', () => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5);
  expect([0, 1, 2, 5000].map((failures) => backoff(failures))).toEqual([250, 500, 1000, 15_000]);
});
