import { compact, count, duration, rate } from '../../lib/format';
import { Card } from '../../ui/Card';
import { Chart } from '../../ui/Chart';
import { Loaded } from '../../ui/Notice';
import { columnsOf } from '../charts/columns';
import { Gaps, STEP_MS, useHistory, useSpan } from '../charts/history';

const Figure = ({ of, as }: { of: number | string | undefined; as: (value: number) => string }) => (
  <strong class="figure">{of == null ? '–' : as(Number(of))}</strong>
);

export function Traffic() {
  const history = useHistory(useSpan().ms);
  const present = useHistory(4 * STEP_MS).data?.points.at(-1);

  return (
    <Loaded from={history}>
      {(history) => {
        const { times, column } = columnsOf(history.points, Number(history.stepMs));
        return (
          <>
            <Gaps history={history} />
            <div class="columns">
              <Card title="Terminals online" aside={<Figure of={present?.online} as={count} />}>
                <Chart
                  label="Terminals online over time"
                  times={times}
                  format={count}
                  steps="whole"
                  tick={compact}
                  series={[{ name: 'All connections', colour: 'accent', values: column((point) => point.online) }]}
                />
              </Card>
              <Card title="Time to acknowledgement" aside={<Figure of={present?.acknowledgedP50Ms} as={duration} />}>
                <Chart
                  label="Time from accepting a push until its acknowledgement"
                  times={times}
                  format={duration}
                  tick={duration}
                  series={[
                    { name: 'Median', colour: 'accent', values: column((point) => point.acknowledgedP50Ms) },
                    { name: '99th percentile', colour: 'pending', values: column((point) => point.acknowledgedP99Ms) },
                  ]}
                />
              </Card>
              <Card title="Pushes per second" aside={<Figure of={present?.pushesPerS} as={rate} />}>
                <Chart
                  label="Pushes per second over time"
                  times={times}
                  format={rate}
                  tick={compact}
                  series={[{ name: 'Accepted', colour: 'expired', values: column((point) => point.pushesPerS) }]}
                />
              </Card>
              <Card title="Deliveries per second" aside={<Figure of={present?.deliveriesPerS} as={rate} />}>
                <Chart
                  label="Deliveries per second over time"
                  times={times}
                  format={rate}
                  tick={compact}
                  series={[
                    {
                      name: 'Written to terminals',
                      colour: 'delivered',
                      values: column((point) => point.deliveriesPerS),
                    },
                  ]}
                />
              </Card>
            </div>
          </>
        );
      }}
    </Loaded>
  );
}
