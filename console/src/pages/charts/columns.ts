import type { Numeric } from '../../lib/format';

/** The points as columns for a chart, with a gap wherever a step or a figure is missing. */
export function columnsOf<Point extends { atMs: string }>(points: Point[], stepMs: number) {
  const times: number[] = [];
  const rows: (Point | null)[] = [];
  for (const point of points) {
    const expected = (times.at(-1) ?? Infinity) + stepMs;
    if (Number(point.atMs) > expected) {
      times.push(expected);
      rows.push(null);
    }
    times.push(Number(point.atMs));
    rows.push(point);
  }
  const column = (read: (point: Point) => Numeric | undefined) =>
    rows.map((row) => row && read(row)).map((value) => (value == null ? null : Number(value)));
  return { times, column };
}
