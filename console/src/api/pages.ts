/** For lists whose cursor is a number, 0 on the last page. */
export const unlessZero = (next: string) => (next === '0' ? '' : next);

/** The first `size` rows of an answer that may have more, and the cursor that goes on after them. */
export function firstPage<Row>(rows: Row[], next: string, size: number, cursorOf: (row: Row) => string) {
  return rows.length > size ? { rows: rows.slice(0, size), next: cursorOf(rows[size - 1]!) } : { rows, next };
}
