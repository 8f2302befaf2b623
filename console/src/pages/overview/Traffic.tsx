import { answer, api } from '../../api/client';
import type { History } from '../../api/types';
import { compact, count, duration, rate } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { Card } from '../../ui/Card';
import { Chart } from '../../ui/Chart';
import { Loaded, Notice } from '../../ui/Notice';
import { columnsOf } from './history';

const POINTS = 360;
const STEP_MS = 5000;

/** `aheadMs` is how far the clock of the cluster is ahead of the browser's. */
function useHistory(spanMs: number) {
  return usePoll<History & { aheadMs: number }>(
    async (signal, last) => {
      const sinceMs = String(Date.now() + (last?.aheadMs ?? 0) - spanMs);
      const stepMs = String(Math.ceil(spanMs / POINTS));
      const history = await answer(api.GET('/v1/history', { params: { query: { sinceMs, stepMs } }, signal }));
      return { ...history, aheadMs: Number(history.nowMs) - Date.now() };
    },
    [spanMs],
    STEP_MS,
  );
}

const Figure = ({ of, as }: { of: number | string | undefined; as: (value: number) => string }) => (
  <strong class="figure">{of == null ? '–' : as(Number(of))}</strong>
);

export function Traffic({ spanMs }: { spanMs: number }) {
  const history = useHistory(spanMs);
  const now = useHistory(4 * STEP_MS).data?.points.at(-1);

  return (
    <Loaded from={history}>
      {({ points, stepMs, silentNodes }) => {
        const { times, column } = columnsOf(points, Number(stepMs));
        return (
          <>
            {silentNodes.length > 0 && (
              <Notice tone="warn">
                The figures lack the part of node {silentNodes.join(', ')}, which does not answer.
              </Notice>
            )}
            <div class="columns">
              <Card title="Terminals online" aside={<Figure of={now?.online} as={count} />}>
                <Chart
                  label="Terminals online over time"
                  times={times}
                  format={count}
                  tick={compact}
                  series={[{ name: 'Online', colour: 'accent', values: column('online') }]}
                />
              </Card>
              <Card title="Accepted to acknowledged" aside={<Figure of={now?.acknowledgedP50Ms} as={duration} />}>
                <Chart
                  label="Time from accepted to acknowledged"
                  times={times}
                  format={duration}
                  tick={duration}
                  series={[
                    { name: 'Median', colour: 'accent', values: column('acknowledgedP50Ms') },
                    { name: '99th percentile', colour: 'pending', values: column('acknowledgedP99Ms') },
                  ]}
                />
              </Card>
              <Card title="Pushes per second" aside={<Figure of={now?.pushesPerS} as={rate} />}>
                <Chart
                  label="Pushes per second over time"
                  times={times}
                  format={rate}
                  tick={compact}
                  series={[{ name: 'Accepted', colour: 'expired', values: column('pushesPerS') }]}
                />
              </Card>
              <Card title="Deliveries per second" aside={<Figure of={now?.deliveriesPerS} as={rate} />}>
                <Chart
                  label="Deliveries per second over time"
                  times={times}
                  format={rate}
                  tick={compact}
                  series={[{ name: 'Written to terminals', colour: 'delivered', values: column('deliveriesPerS') }]}
                />
              </Card>
            </div>
          </>
        );
      }}
    </Loaded>
  );
}
