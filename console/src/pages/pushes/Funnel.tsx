import { readFunnel } from '../../api/pushes';
import type { FunnelRow } from '../../api/types';
import { capitalised, count, percent, plural } from '../../lib/format';
import { languageName } from '../../lib/language';
import { USERS_LEVEL } from '../../lib/levels';
import { usePoll } from '../../lib/poll';
import { setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Segments } from '../../ui/Field';
import { Meter } from '../../ui/marks';
import { Empty, Loaded } from '../../ui/Notice';
import { StateBar } from '../../ui/StateBar';
import { Table } from '../../ui/Table';
import { FUNNEL_COLUMNS } from './csv';

const VIEWS = [
  ['terminal', 'Terminals'],
  ['user', 'Users'],
  ['language', 'Languages'],
  ['channel', 'Channels'],
  ['variant', 'Variants'],
] as const;

type View = (typeof VIEWS)[number][0];

const CHANNELS: Record<string, string> = {
  mqtt: 'MQTT',
  webpush: 'Web Push',
  fcm: 'FCM',
  apns: 'APNs',
  webhook: 'Own webhook',
  none: 'Not reached',
};

function rowName(by: View, name: string): string {
  if (by === 'language') return languageName(name);
  return by === 'channel' ? (CHANNELS[name] ?? capitalised(name)) : name;
}

export const openRateOf = ({ openRate }: FunnelRow): string => (openRate === undefined ? '–' : percent(openRate, 1));

interface Props {
  of: { push: string } | { label: string };
  /** The view until the user chooses one. */
  first?: View;
}

/** A push's page already has its totals by terminal, so they are shown only for a campaign. */
export function Funnel({ of, first = 'terminal' }: Props) {
  const { app, caller } = useSession();
  const { query } = useRoute();
  const isCampaign = 'label' in of;
  const views = VIEWS.filter(
    ([view]) => (view !== 'terminal' || isCampaign) && (view !== 'variant' || caller.level >= USERS_LEVEL),
  );
  const by = views.find(([view]) => view === query.by)?.[0] ?? first;
  const hasSteps = isCampaign || by === 'user';
  const funnel = usePoll((signal) => readFunnel({ app, ...of, by }, signal), [by], 3000);
  const { data } = funnel;
  const isKnown = data && (data.unknownAudiences === '0' || data.total.audience !== '0');

  return (
    <Card
      title="Funnel"
      aside={
        <>
          {isKnown && (
            <Export
              name={`funnel by ${by}`}
              look="small"
              columns={FUNNEL_COLUMNS}
              from={[...data.rows, { ...data.total, name: 'total' }]}
            />
          )}
          <Segments label="Count by" options={views} value={by} onValue={(by) => setQuery({ by })} />
        </>
      }
    >
      <Loaded from={funnel}>
        {({ total, rows, unknownAudiences, purgedPushes }) =>
          isKnown ? (
            <>
              {hasSteps && <Steps total={total} unit={by === 'user' ? 'user' : 'terminal'} />}
              {hasSteps && total.sent !== '0' && (
                <p class="muted">
                  Sent without an acknowledgement: {count(total.sent)}. Native addresses and QoS 0 never give one.
                </p>
              )}
              {unknownAudiences !== '0' && (
                <p class="muted">
                  Not counted: {plural(unknownAudiences, 'push', 'pushes')} whose audience is not known yet.
                </p>
              )}
              {purgedPushes !== '0' && (
                <p class="muted">
                  {by === 'user'
                    ? `Not counted: ${plural(purgedPushes, 'push', 'pushes')} of which only the totals are left.`
                    : `Includes the totals of ${plural(purgedPushes, 'push', 'pushes')} no longer stored, in which a terminal counts once for each push.`}
                </p>
              )}
              {by !== 'terminal' && by !== 'user' && <Rows rows={rows} by={by} />}
            </>
          ) : (
            <Empty>The audience is unknown until the first push goes out.</Empty>
          )
        }
      </Loaded>
    </Card>
  );
}

function Steps({ total, unit }: { total: FunnelRow; unit: string }) {
  const share = (part: string) =>
    total.audience === '0' ? 'The audience is empty' : `${percent(part, total.audience)} of the audience`;
  const steps = [
    ['audience', `Each ${unit} counts once`],
    ['delivered', share(total.delivered)],
    ['displayed', share(total.displayed)],
    ['opened', total.openRate === undefined ? 'No open rate yet' : `${openRateOf(total)} of those delivered`],
  ] as const;
  return (
    <ul class="funnel">
      {steps.map(([step, note]) => (
        <li key={step} class={step === 'audience' ? undefined : step}>
          {capitalised(step)} <strong class="figure">{count(total[step])}</strong>{' '}
          <Meter label={capitalised(step)} value={Number(total[step])} max={Number(total.audience) || 1} />
          <small>{note}</small>
        </li>
      ))}
    </ul>
  );
}

const Rows = ({ rows, by }: { rows: FunnelRow[]; by: View }) => (
  <Table
    label={`Funnel by ${by}`}
    rows={rows}
    rowKey={({ name }) => name}
    empty={by === 'variant' ? 'No terminal was given a variant.' : 'The audience is empty.'}
    columns={[
      {
        head: capitalised(by),
        class: 'unbroken',
        cell: ({ name }) => rowName(by, name),
      },

      { head: 'States', class: 'bar wide', cell: (row) => <StateBar counts={row} /> },
      { head: 'Audience', class: 'number', cell: ({ audience }) => count(audience) },
      { head: 'Delivered', class: 'number', cell: ({ delivered }) => count(delivered) },
      rows.some(({ sent }) => sent !== '0') && { head: 'Sent', class: 'number wide', cell: ({ sent }) => count(sent) },
      { head: 'Displayed', class: 'number wide', cell: ({ displayed }) => count(displayed) },
      { head: 'Opened', class: 'number wide', cell: ({ opened }) => count(opened) },
      { head: 'Open rate', class: 'number', cell: openRateOf },
    ]}
  />
);
