import { expect, test } from 'vitest';
import { allPages, shortPage, type ReadPage } from './pages';

const PAGES = [[1, 2, 3], [], [4]];

const read: ReadPage<number> = async (cursor) => {
  const index = Number(cursor ?? 0);
  return { rows: PAGES[index]!, next: PAGES[index + 1] ? String(index + 1) : '' };
};

test('short pages have every row once, and an empty page does not end the list', async () => {
  const found: number[][] = [];
  const short: ReadPage<number> = (cursor, signal) => shortPage(read, 2, cursor, signal);
  for await (const rows of allPages(short, new AbortController().signal)) found.push(rows);
  expect(found).toEqual([[1, 2], [3], [], [4]]);
});
