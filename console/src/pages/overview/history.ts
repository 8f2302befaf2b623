import type { HistoryPoint } from '../../api/types';

/** The points as columns for a chart, with a gap wherever steps are missing. */
export function columnsOf(points: HistoryPoint[], stepMs: number) {
  const times: number[] = [];
  const rows: (HistoryPoint | null)[] = [];
  for (const point of points) {
    const expected = (times.at(-1) ?? Infinity) + stepMs;
    if (Number(point.atMs) > expected) {
      times.push(expected);
      rows.push(null);
    }
    times.push(Number(point.atMs));
    rows.push(point);
  }
  const column = (field: keyof HistoryPoint) => rows.map((row) => (row?.[field] == null ? null : Number(row[field])));
  return { times, column };
}
