import { answer, api } from '../../api/client';
import type { AppOverview } from '../../api/types';
import { count, MINUTE, percent } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { SERVICES } from '../../lib/wakes';
import { Card } from '../../ui/Card';
import { Segments } from '../../ui/Field';
import { Meter } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Table } from '../../ui/Table';
import { Trend } from './Trend';

const PERIODS = [
  ['7', '7 days'],
  ['30', '30 days'],
  ['90', '90 days'],
  ['365', '1 year'],
] as const;

const CHANNELS = { mqtt: 'Connected (MQTT)', ...SERVICES };

/** Counting reads all terminals of the app, so one rare call returns the days of every period. */
export function SenderFigures() {
  const { app } = useSession();
  const { query } = useRoute();
  const [days] = PERIODS.find(([days]) => days === query.days) ?? PERIODS[1];
  const overview = usePoll(
    (signal) => answer(api.GET('/v1/overview', { params: { query: { app, days: 365 } }, signal })),
    [],
    MINUTE / 2,
  );

  return (
    <Loaded from={overview}>
      {(overview) => (
        <>
          <div class="tiles">
            <Tile title="Users" value={overview.users} note="With at least one device" />
            <Tile title="Devices" value={overview.devices} note="Registered terminals" />
            <Tile
              title="Reachable devices"
              value={overview.reachable}
              note={
                overview.devices === '0'
                  ? 'Connected, or with a wake address'
                  : `${percent(overview.reachable, overview.devices)} are connected or have a wake address`
              }
            />
          </div>
          <div class="columns">
            <Card
              title="Sends and opens"
              aside={<Segments label="Period" options={PERIODS} value={days} onValue={(days) => setQuery({ days })} />}
            >
              <Trend days={overview.days.slice(-days)} />
            </Card>
            <Channels overview={overview} />
          </div>
        </>
      )}
    </Loaded>
  );
}

const Tile = ({ title, value, note }: Record<'title' | 'value' | 'note', string>) => (
  <Card title={title}>
    <p class="tile">
      <strong class="figure">{count(value)}</strong> <small>{note}</small>
    </p>
  </Card>
);

function Channels({ overview: { devices, reachableByChannel } }: { overview: AppOverview }) {
  const rows = Object.entries(CHANNELS).map(([channel, name]) => ({ name, size: reachableByChannel[channel] ?? '0' }));
  return (
    <Card title="Reachable by channel">
      <Table
        label="Reachable devices by channel"
        rows={rows}
        rowKey={({ name }) => name}
        empty=""
        columns={[
          { head: 'Channel', cell: ({ name }) => name },
          {
            head: 'Share',
            class: 'bar',
            cell: ({ name, size }) => <Meter label={name} value={Number(size)} max={Number(devices) || 1} />,
          },
          { head: 'Devices', class: 'number', cell: ({ size }) => count(size) },
        ]}
      />
      <small class="foot">A connected device also counts for its wake address. Muted addresses do not count.</small>
    </Card>
  );
}
