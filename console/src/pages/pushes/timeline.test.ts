import { expect, test } from 'vitest';
import { accumulate, TOTALS_MAX, type Total } from './timeline';

test('gains add up, and time never goes back', () => {
  const first = accumulate([], [{ atMs: '5', gained: { delivered: '2' } }]);
  expect(accumulate(first, [{ atMs: '4', gained: { delivered: '1', expired: '7' } }])).toEqual([
    { atMs: 5, sums: { delivered: 3, expired: 7 } },
  ]);
});

test('a page that stays open keeps a bounded number of totals, and loses no receipt', () => {
  let totals: Total[] = [];
  for (let at = 1; at <= 5000; at++) totals = accumulate(totals, [{ atMs: String(at), gained: { delivered: '1' } }]);
  expect(totals.length).toBeLessThanOrEqual(TOTALS_MAX);
  expect(totals.at(-1)).toEqual({ atMs: 5000, sums: { delivered: 5000 } });
});
