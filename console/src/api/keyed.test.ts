import { expect, test } from 'vitest';
import { keyed } from './keyed';

test('a key is used again only for the same request, while it is unanswered', async () => {
  const keys: unknown[] = [];
  const send = keyed(async ({ idempotencyKey }) => {
    if (keys.push(idempotencyKey) < 3) throw new Error('lost');
  });
  for (const topic of ['a', 'b', 'b', 'b']) await send({ topic }).catch(() => {});
  expect(keys.map((key) => keys.indexOf(key))).toEqual([0, 1, 1, 3]);
});
