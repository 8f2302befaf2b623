import { expect, test } from 'vitest';
import { columnsOf } from './columns';

test('an unknown step or figure is a gap, and zero is not', () => {
  const points = [{ atMs: '5', online: '7' }, { atMs: '10', online: '0' }, { atMs: '30' }];
  const { times, column } = columnsOf(points, 5);
  expect(times).toEqual([5, 10, 15, 30]);
  expect(column(({ online }) => online)).toEqual([7, 0, null, null]);
});
