import type { History, HistoryPoint } from '../../api/types';
import { bytes, compact, count, rate } from '../../lib/format';
import { setQuery, useRoute } from '../../lib/router';
import { Card } from '../../ui/Card';
import { Chart } from '../../ui/Chart';
import { Segments } from '../../ui/Field';
import { Loaded, Notice } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { columnsOf } from './columns';
import { Gaps, SpanChoice, useHistory, useSpan } from './history';

type By = 'node' | 'app';

interface Figure {
  field: keyof HistoryPoint['total'];
  title: string;
  about: string;
  format: (value: number) => string;
  tick?: (value: number) => string;
  /** The breakdown that this figure lacks. Its total is shown instead. */
  notBy?: By;
  /** The breakdown that does not cover every event. Its total is shown too. */
  partlyBy?: By;
}

const ofOneCore = (cores: number) => `${rate(100 * cores)}%`;

const FIGURES: Figure[] = [
  { field: 'online', title: 'Terminals online', about: 'Accepted MQTT connections', format: count },
  { field: 'connectsPerS', title: 'Connects per second', about: 'Accepted CONNECT packets', format: rate },
  { field: 'refusalsPerS', title: 'Refusals per second', about: 'At or before CONNECT', format: rate, partlyBy: 'app' },
  {
    field: 'dropsPerS',
    title: 'Drops per second',
    about: 'Deliveries and QoS 0 messages',
    format: rate,
    partlyBy: 'app',
  },
  { field: 'pushesPerS', title: 'Pushes per second', about: 'Accepted by the leader', format: rate },
  { field: 'backlog', title: 'Backlog', about: 'Pending deliveries', format: count, notBy: 'node' },
  { field: 'cpuCores', title: 'CPU', about: '100% is one core', format: ofOneCore, tick: ofOneCore, notBy: 'app' },
  { field: 'memoryBytes', title: 'Memory', about: 'Resident size', format: bytes, tick: bytes, notBy: 'app' },
];

/** One for each of the groups that a response can have. */
const COLOURS = ['accent', 'delivered', 'pending', 'opened', 'sent', 'dropped', 'expired', 'collapsed'];

const nameOf = (by: By, group: string) => (by === 'node' ? `Node ${group}` : group);

export function Charts() {
  const { query } = useRoute();
  const by = query.by === 'total' ? undefined : query.by === 'app' ? 'app' : 'node';
  const only = by && query.only;
  const history = useHistory(useSpan().ms, { by, only });
  const choices = new Set([...(history.data?.groups ?? []), ...(only ? [only] : [])]);

  return (
    <Page
      title="Charts"
      lead="A gap or a dash means that a figure is unknown."
      actions={
        <>
          {by && (
            <select
              class="inline"
              aria-label={`Shown ${by}s`}
              value={only ?? ''}
              onChange={(event) => setQuery({ only: event.currentTarget.value })}
            >
              <option value="">All {by}s</option>
              {[...choices].map((group) => (
                <option key={group} value={group}>
                  {nameOf(by, group)}
                </option>
              ))}
            </select>
          )}
          <Segments<string>
            label="Breakdown"
            value={by ?? 'total'}
            options={[
              ['node', 'By node'],
              ['app', 'By app'],
              ['total', 'Total'],
            ]}
            onValue={(by) => setQuery({ by, only: '' })}
          />
          <SpanChoice />
        </>
      }
    >
      {!only && choices.size > COLOURS.length && (
        <Notice tone="plain">
          The charts show the {COLOURS.length} {by}s with the most connections. Choose any other from the list.
        </Notice>
      )}
      <Loaded from={history}>{(history) => <Figures history={history} by={by} only={only} />}</Loaded>
    </Page>
  );
}

function Figures({ history, by, only }: { history: History; by?: By; only?: string }) {
  // A node of 0.2.0 returns neither groups nor totals.
  const { points, stepMs, groups = [] } = history;
  const { times, column } = columnsOf(points, Number(stepMs));
  const shown = groups.filter((group) => group === only || points.some((point) => Object.hasOwn(point.groups, group)));

  function seriesOf({ field, notBy, partlyBy }: Figure) {
    const whole = {
      name: 'Whole cluster',
      colour: by ? 'cancelled' : 'accent',
      values: column(({ total }) => total?.[field]),
    };
    if (!by || by === notBy) return [whole];
    const parts = shown.map((group, index) => ({
      name: nameOf(by, group),
      colour: COLOURS[index]!,
      values: column((point) => point.groups[group]?.[field]),
    }));
    return by === partlyBy ? [whole, ...parts] : parts;
  }

  return (
    <>
      <Gaps history={history} />
      <div class="columns">
        {FIGURES.map((figure) => (
          <Card key={figure.field} title={figure.title} aside={<small>{figure.about}</small>}>
            <Chart
              label={`${figure.title} over time`}
              times={times}
              format={figure.format}
              tick={figure.tick ?? compact}
              series={seriesOf(figure)}
              unfilled={!!by}
              steps={figure.format === bytes ? 'binary' : figure.format === count ? 'whole' : undefined}
            />
          </Card>
        ))}
      </div>
    </>
  );
}
