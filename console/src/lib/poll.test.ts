import { expect, test } from 'vitest';
import { pauseAfter } from './poll';

test('a slow answer is asked for less often, and the end of an outage is still seen soon', () => {
  expect([5, 900].map((tookMs) => pauseAfter(tookMs, 2000, false))).toEqual([2000, 9000]);
  expect([5, 900, 30_000].map((tookMs) => pauseAfter(tookMs, 0, true))).toEqual([3000, 9000, 30_000]);
});
