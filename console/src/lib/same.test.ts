import { expect, test } from 'vitest';
import { isSame } from './same';

test('the order of a list matters, and that of keys does not', () => {
  expect(isSame({ tags: { a: 1, b: 2 } }, { tags: { b: 2, a: 1 } })).toBe(true);
  expect(isSame(['a', 'b'], ['b', 'a'])).toBe(false);
  expect(isSame(undefined, {})).toBe(false);
});
