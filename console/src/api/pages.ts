/** For lists whose cursor is a number, 0 on the last page. */
export const unlessZero = (next: string) => (next === '0' ? '' : next);

/** The first `size` rows of an answer that may have more, and the cursor that goes on after them. */
export function firstPage<Row>(rows: Row[], next: string, size: number, cursorOf: (row: Row) => string) {
  return rows.length > size ? { rows: rows.slice(0, size), next: cursorOf(rows[size - 1]!) } : { rows, next };
}

/** Reads the page after a cursor. `next` is empty on the last one. Without a limit, it is as long as the API allows. */
export type ReadPage<Row> = (
  cursor: string | undefined,
  signal: AbortSignal,
  limit?: number,
) => Promise<{ rows: Row[]; next: string }>;

export async function* allPages<Row>(read: ReadPage<Row>, signal: AbortSignal): AsyncGenerator<Row[]> {
  let cursor: string | undefined;
  do {
    const { rows, next } = await read(cursor, signal);
    yield rows;
    cursor = next;
  } while (cursor);
}

/** A page of `size` rows from a list that takes no limit. Its cursor is an offset and the cursor of the long page. */
export async function shortPage<Row>(
  read: ReadPage<Row>,
  size: number,
  cursor: string | undefined,
  signal: AbortSignal,
) {
  const [offset, after]: [number, string] = cursor ? JSON.parse(cursor) : [0, ''];
  const { rows, next } = await read(after, signal);
  const end = offset + size;
  return {
    rows: rows.slice(offset, end),
    next: end < rows.length ? JSON.stringify([end, after]) : next && JSON.stringify([0, next]),
  };
}

const EMPTY_PAGES_MAX = 20;

/** Skips the empty pages of a sparse search. After 20 of them, the user decides whether to search on. */
export async function nonEmptyPage<Page extends { rows: unknown[]; next: string }>(
  read: (...request: Parameters<ReadPage<unknown>>) => Promise<Page>,
  size: number,
  cursor: string | undefined,
  signal: AbortSignal,
) {
  let page = await read(cursor, signal, size);
  for (let calls = 1; calls < EMPTY_PAGES_MAX && !page.rows.length && page.next; calls++)
    page = await read(page.next, signal, size);
  return page;
}
