let aheadMs = 0;

/** The time by the clock of the cluster. The browser's may be far off. */
export const now = () => Date.now() + aheadMs;

/** Corrects `now` as little as the `Date` of an answer demands, which was written since `askedAtMs` in whole seconds. */
export function noteDate(header: string | null, askedAtMs: number) {
  const atMs = Date.parse(header ?? '');
  if (atMs) aheadMs = Math.min(Math.max(aheadMs, atMs - Date.now()), atMs + 1000 - askedAtMs);
}
