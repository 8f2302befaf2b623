import { expect, test, vi } from 'vitest';
import { keyed } from './keyed';
import type { PushRequest } from './types';

test('a key is used again only for the same request, while it is unanswered', async () => {
  const items = new Map<string, string>();
  vi.stubGlobal('sessionStorage', {
    getItem: items.get.bind(items),
    setItem: items.set.bind(items),
    removeItem: items.delete.bind(items),
  });
  const keys: unknown[] = [];
  async function send({ idempotencyKey }: PushRequest) {
    if (keys.push(idempotencyKey) < 3) throw new Error('lost');
  }
  for (const text of ['secret a', 'secret b', 'secret b', 'secret b', 'secret a']) {
    await keyed({ text }, send).catch(() => {});
    expect([...items].join()).not.toContain('secret');
  }
  expect(keys.map((key) => keys.indexOf(key))).toEqual([0, 1, 1, 3, 0]);
  expect(items.size).toBe(0);
});
