import { answer, api } from '../../api/client';
import type { History } from '../../api/types';
import { capitalised, DAY, duration, HOUR, MINUTE, moment, nodesInWords } from '../../lib/format';
import { now } from '../../lib/now';
import { usePoll } from '../../lib/poll';
import { setQuery, useRoute } from '../../lib/router';
import { Segments } from '../../ui/Field';
import { Notice } from '../../ui/Notice';

const POINTS = 360;
export const STEP_MS = 5000;

const SPANS = new Map([
  ['15m', 15 * MINUTE],
  ['1h', HOUR],
  ['6h', 6 * HOUR],
  ['24h', DAY],
  ['7d', 7 * DAY],
]);

export function useSpan() {
  const { query } = useRoute();
  const name = query.span && SPANS.has(query.span) ? query.span : '15m';
  return { name, ms: SPANS.get(name)! };
}

export const SpanChoice = () => (
  <Segments
    label="Time range"
    value={useSpan().name}
    options={[...SPANS.keys()].map((key) => [key, key])}
    onValue={(span) => setQuery({ span })}
  />
);

export function useHistory(spanMs: number, groups: { by?: string; only?: string } = {}) {
  const stepMs = Math.ceil(Math.min(spanMs / POINTS, MINUTE));
  // During an upgrade from 0.2.0, an edge refuses to forward a request that sets this.
  const extended = spanMs > 6 * HOUR;
  return usePoll(
    (signal) => {
      const query = { sinceMs: String(now() - spanMs), stepMs: String(stepMs), extended, ...groups };
      return answer(api.GET('/v1/history', { params: { query }, signal }));
    },
    [spanMs, groups],
    Math.max(STEP_MS, stepMs / 2),
  );
}

/** Says what the charts do not include. */
export function Gaps({ history: { points, stepMs, silentNodes } }: { history: History }) {
  if (!points.length)
    return <Notice tone="plain">There are no figures yet. A point is added every {duration(Number(stepMs))}.</Notice>;
  const partial = points.filter((point) => point.partial);
  if (!partial.length && !silentNodes.length) return null;
  // A node of 0.2.0 does not name them.
  const missing = [...new Set(partial.flatMap(({ missingNodes = [] }) => missingNodes))].sort((a, b) => +a - +b);
  return (
    <Notice tone={silentNodes.length ? 'warn' : 'plain'}>
      {silentNodes.length > 0 &&
        `${capitalised(nodesInWords(silentNodes))} ${silentNodes.length === 1 ? 'does' : 'do'} not respond. `}
      {partial.length > 0 && (
        <>
          Between {moment(Number(partial[0]!.atMs) - Number(stepMs))} and {moment(partial.at(-1)!.atMs)}, figures of{' '}
          {missing.length ? nodesInWords(missing) : 'a node'} are missing, so the sums may be too low.
        </>
      )}
    </Notice>
  );
}
