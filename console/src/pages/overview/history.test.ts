import { expect, test } from 'vitest';
import { columnsOf } from './history';

test('steps that nobody knows are a gap, not a line', () => {
  const points = ['5', '10', '30'].map((atMs) => ({
    atMs,
    online: '7',
    pushesPerS: 0,
    deliveriesPerS: 0,
    partial: false,
  }));
  const { times, column } = columnsOf(points, 5);
  expect(times).toEqual([5, 10, 15, 30]);
  expect(column('online')).toEqual([7, 7, null, 7]);
  expect(column('acknowledgedP50Ms')).toEqual([null, null, null, null]);
});
