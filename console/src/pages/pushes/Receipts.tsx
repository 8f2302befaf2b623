import { answer, api } from '../../api/client';
import type { Status } from '../../api/types';
import { capitalised, compact, count } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { OUTCOMES_AND_MARKS } from '../../lib/states';
import { Card } from '../../ui/Card';
import { Chart } from '../../ui/Chart';
import { Empty, Loaded } from '../../ui/Notice';
import { accumulate, type Total } from './timeline';

interface Known {
  totals: Total[];
  cursor?: string;
  missed: boolean;
}

const CALLS_MAX = 10;

export function Receipts({ status: { push, acceptedAtMs } }: { status: Status }) {
  const { app } = useSession();
  const timeline = usePoll<Known>(
    async (signal, known: Known = { totals: [{ atMs: Number(acceptedAtMs) - 1, sums: {} }], missed: false }) => {
      for (let calls = 0; calls < CALLS_MAX; calls++) {
        const params = { path: { push }, query: { app, cursor: known.cursor } };
        const { points, cursor, more, missed } = await answer(
          api.GET('/v1/pushes/{push}/timeline', { params, signal }),
        );
        known = { totals: accumulate(known.totals, points), cursor, missed: known.missed || missed };
        if (!more) break;
      }
      return known;
    },
    [],
    2000,
  );

  return (
    <Card title="Receipts over time">
      <Loaded from={timeline}>
        {({ totals, missed }) => {
          const series = OUTCOMES_AND_MARKS.filter(
            (outcome) => outcome !== 'pending' && totals.at(-1)?.sums[outcome],
          ).map((outcome) => ({
            name: capitalised(outcome),
            colour: outcome,
            values: totals.map(({ sums }) => sums[outcome] ?? 0),
          }));
          return (
            <>
              {missed && <p class="muted">The earliest receipts of this push have been deleted.</p>}
              {series.length ? (
                <Chart
                  label="Receipts over time"
                  times={totals.map(({ atMs }) => atMs)}
                  series={series}
                  format={count}
                  tick={compact}
                  stepped
                  omitsLast
                />
              ) : (
                <Empty>No receipts to show.</Empty>
              )}
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}
