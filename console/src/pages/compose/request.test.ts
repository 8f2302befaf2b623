import { expect, test } from 'vitest';
import { completed, EMPTY, NO_TEXT, type Draft } from './draft';
import * as request from './request';

const SUPPORT = { hasService: true, canDecline: true };
const requestOf = (draft: Draft, support = SUPPORT) => request.requestOf(draft, support);

const draft = (changes: Partial<Draft>): Draft => ({
  ...EMPTY,
  format: 'text',
  audience: 'all',
  topic: 't',
  ...changes,
});

test('stages end with everyone', () => {
  const stages = [{ upto: '0.29', wait: '10m', deliveredMin: '90' }];
  expect(requestOf(draft({ pace: 'stages', stages, halt: true })).release).toEqual({
    stages: {
      stages: [{ upto: 29, waitMs: '600000', deliveredMin: 9000 }, { upto: 10_000 }],
      onLow: 'HALT',
      countOffline: false,
    },
  });
});

test('a time to live of 0 is now or never, and none is the default', () => {
  expect(requestOf(draft({ ttl: '0s' })).nowOrNever).toBe(true);
  expect(requestOf(draft({ ttl: '2h' })).ttlMs).toBe('7200000');
  expect(requestOf(draft({}))).not.toHaveProperty('ttlMs');
});

test('a test neither joins the campaign, nor waits, nor replaces anything', () => {
  const message = request.messageOf(
    draft({ labels: 'a=b', collapseKey: 'k', pace: 'rate', fallback: true, start: 'at', at: '2030-01-01T00:00' }),
    SUPPORT,
  );
  expect(Object.keys(message)).toEqual(['topic', 'text', 'texts', 'properties', 'qos', 'priority', 'noWake']);
});

test('mistakes are named', () => {
  expect(() => requestOf(draft({ format: 'json', texts: [{ ...NO_TEXT, payload: '{' }] }))).toThrow(/not JSON/);
  expect(() => requestOf(draft({ format: 'file' }))).toThrow(/file/);
  expect(() => requestOf(draft({ labels: 'a=b, c' }))).toThrow(/"c"/);
});

test('a scheduled reminder has a late audience, unless the sender says otherwise', () => {
  const reminder = { audience: 'not users(opened:7)', start: 'at', at: '2030-01-01T09:00' } as const;
  const late = (changes: Partial<Draft>) => requestOf(draft({ ...reminder, ...changes })).lateAudience;
  expect([late({}), late({ start: 'local' })]).toEqual([true, true]);
  expect([late({ late: false }), late({ start: 'now' }), late({ audience: 'all' })]).toEqual([false, false, false]);
});

const SALE = { ...NO_TEXT, title: 'Sale' };
const notification = (changes: Partial<Draft> = {}): Draft =>
  draft({ format: 'notification', texts: [SALE], ...changes });

test('a notification wakes if the app has a push service', () => {
  expect(requestOf(notification())).toHaveProperty('wake');
  expect(requestOf(notification({ audience: 'tag:kind=topic', ttl: '10s' }))).toHaveProperty('wake');
  expect(requestOf(notification(), { ...SUPPORT, hasService: false })).not.toHaveProperty('wake');
});

test.each<Partial<Draft>>([{ qos: '0' }, { ttl: '0s' }, { audience: 'online and (topic)' }, { format: 'text' }])(
  'with %j, waking does not start on',
  (changes) => expect(requestOf(notification(changes))).not.toHaveProperty('wake'),
);

test("unchecking the wake overrules the app's default, where the cluster has one", () => {
  const quiet = notification({ wake: false });
  expect(requestOf(quiet)).toHaveProperty('noWake', true);
  expect(requestOf(quiet)).not.toHaveProperty('wake');
  expect(requestOf(quiet, { ...SUPPORT, canDecline: false })).not.toHaveProperty('noWake');
});

test("a translation has the default text's buttons, with the labels that it gives them", () => {
  const buttons = [
    { id: 'buy', title: 'Buy', link: 'shop://cart' },
    { id: 'later', title: 'Later', link: '' },
  ];
  const spanish = { ...SALE, language: 'es', buttons: [{ id: '', title: 'Comprar', link: '' }] };
  const { texts } = requestOf(notification({ texts: [{ ...SALE, buttons }, spanish] }));
  expect(texts?.es?.notification?.actions).toEqual([{ ...buttons[0], title: 'Comprar' }, buttons[1]]);
});

test('a wrong badge and an unfinished button are named', () => {
  expect(() => requestOf(notification({ texts: [{ ...SALE, badge: '-1' }] }))).toThrow(/badge/);
  const buttons = [{ id: '', title: 'Buy', link: '' }];
  expect(() => requestOf(notification({ texts: [{ ...SALE, buttons }] }))).toThrow(/button/);
});

test('a template from before the platform fields can be sent', () => {
  const stored = JSON.parse('{"texts":[{"language":"","title":"Sale","body":"","link":"","image":"","data":""}]}');
  expect(requestOf(completed(stored)).notification?.title).toBe('Sale');
});

test('a campaign becomes a label, unless the labels already name one', () => {
  expect(requestOf(draft({ campaign: ' a, b=c ', labels: 'team=shop' })).labels).toEqual({
    campaign: 'a, b=c',
    team: 'shop',
  });
  expect(requestOf(draft({ labels: 'campaign=typed' })).labels).toEqual({ campaign: 'typed' });
  expect(() => requestOf(draft({ campaign: 'a', labels: 'campaign=b' }))).toThrow(/already named/);
});

test('a scheduled push to a user always has a late audience', () => {
  const scheduled = { start: 'at', at: '2999-01-01T09:00', late: false } as const;
  expect(requestOf(draft({ ...scheduled, audience: 'user:ada' })).lateAudience).toBe(true);
  expect(requestOf(draft({ ...scheduled, audience: 'tag:a="b user:c"' })).lateAudience).toBe(false);
});
