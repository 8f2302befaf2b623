import type { TimelinePoint } from '../../api/types';

/** How many had gone to each state by then. */
export interface Total {
  atMs: number;
  sums: Record<string, number>;
}

export const TOTALS_MAX = 600;

/** Adds what was gained. Beyond `TOTALS_MAX` every other total is left out, which changes none of the rest. */
export function accumulate(before: Total[], points: TimelinePoint[]): Total[] {
  let totals = [...before];
  for (const point of points) {
    const last = totals.at(-1);
    const sums = { ...last?.sums };
    for (const [state, gained] of Object.entries(point.gained)) sums[state] = (sums[state] ?? 0) + Number(gained);
    const atMs = Math.max(Number(point.atMs), last?.atMs ?? 0);
    if (atMs === last?.atMs) totals.pop();
    totals.push({ atMs, sums });
  }
  while (totals.length > TOTALS_MAX)
    totals = totals.filter((_, index, { length }) => index % 2 === 0 || index === length - 1);
  return totals;
}
