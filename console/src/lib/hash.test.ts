import { expect, test } from 'vitest';
import { formatHash, parseHash } from './hash';

test('any id survives the address', () => {
  const id = 'a/b:c#d%2F?e&f+ <é>';
  const route = { path: ['terminals', id], query: { terminal: id } };
  expect(parseHash(formatHash(route))).toEqual(route);
});

test('what is empty is left out', () => expect(formatHash({ path: [''], query: { app: '' } })).toBe('#/'));

test('a broken escape is taken as it is', () =>
  expect(parseHash('#/terminals/100%').path).toEqual(['terminals', '100%']));
