import { expect, test } from 'vitest';
import { EMPTY, NO_TEXT, type Draft } from './draft';
import { messageOf, requestOf } from './request';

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
  const message = messageOf(
    draft({ labels: 'a=b', collapseKey: 'k', pace: 'rate', fallback: true, start: 'at', at: '2030-01-01T00:00' }),
  );
  expect(Object.keys(message)).toEqual(['topic', 'text', 'texts', 'properties', 'qos', 'priority']);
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
