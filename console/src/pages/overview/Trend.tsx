import type { AppOverview } from '../../api/types';
import { compact, count } from '../../lib/format';
import { Chart } from '../../ui/Chart';

/** A chart's axis is in the browser's zone, where the start of a day in UTC may have another date. */
const sameDateHere = (atMs: string): number => Date.parse(new Date(Number(atMs)).toISOString().slice(0, 16));

export function Trend({ days }: { days: AppOverview['days'] }) {
  const column = (name: 'pushes' | 'sent' | 'opened') => days.map((day) => Number(day[name]));
  const totals = { Pushes: column('pushes'), Sends: column('sent'), Opens: column('opened') };
  return (
    <>
      <ul class="totals" aria-label="Totals of the period">
        {Object.entries(totals).map(([name, values]) => (
          <li key={name}>
            <span class="muted">{name}</span>{' '}
            <strong class="figure">{count(values.reduce((sum, value) => sum + value, 0))}</strong>
          </li>
        ))}
      </ul>
      <Chart
        label="Sends and opens by day"
        times={days.map(({ atMs }) => sameDateHere(atMs))}
        format={count}
        tick={compact}
        steps="whole"
        daily
        series={[
          { name: 'Sends', colour: 'delivered', values: totals.Sends },
          { name: 'Opens', colour: 'opened', values: totals.Opens },
        ]}
      />
      <small>A send is one push that was delivered or sent to one device. Days are in UTC.</small>
    </>
  );
}
