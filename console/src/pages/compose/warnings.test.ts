import { expect, test } from 'vitest';
import type { PushRequest } from '../../api/types';
import { warningsOf } from './warnings';

test.each<[PushRequest, RegExp]>([
  [{}, /^$/],
  [{ text: ' ', audience: { expression: 'all' } }, /is empty.*every terminal/],
  [{ notification: { title: 'Hi {{name}}' } }, /Fill from tags/],
  [{ text: 'Hi {{name}}', template: true }, /^$/],
  [{ texts: { es: { text: '' } } }, /empty in: Spanish/],
  [{ audience: { expression: 'not opened:1' }, release: { at: '2999-01-01T00:00:00Z' } }, /fixed now/],
  [{ release: { at: '2001-01-01T00:00:00Z' } }, /in the past/],
  [{ release: { atLocal: '2001-01-01T09:00', ifPast: 'IF_PAST_SEND' } }, /some time zones/],
])('the review of %j says %s', (request, expected) =>
  expect(warningsOf({ text: 'hi', ...request }, '5').join(' ')).toMatch(expected),
);

test('only a notification that could wake and does not is warned about', () => {
  const notification = { title: 'Sale' };
  expect(warningsOf({ notification, noWake: true }, '5', true).join()).toMatch(/wakes no locked phone/);
  expect(warningsOf({ notification, wake: {} }, '5', true)).toEqual([]);
  expect(warningsOf({ notification, noWake: true }, '5', false)).toEqual([]);
});
