import type { ReadPage } from '../../api/pages';
import { findPushes, type PushFilter } from '../../api/pushes';
import type { ListedPush, Status } from '../../api/types';
import { dateTime, percent } from '../../lib/format';
import { NOTIFICATION_TOPIC } from '../../lib/notification';
import { now } from '../../lib/now';
import { usePoll } from '../../lib/poll';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { isUnreleased, reached, sizeOf } from '../../lib/states';
import { visible } from '../../lib/text';
import { Export } from '../../ui/Export';
import { Literal, Time } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Pager, usePages } from '../../ui/Pager';
import { StateBar, StateName } from '../../ui/StateBar';
import { Table } from '../../ui/Table';
import { PUSH_COLUMNS } from './csv';
import { audienceOf, Labels, Phase, Sent } from './parts';

const CALLS_MAX = 5;

interface Search {
  filter: PushFilter;
  /** Only pushes that are not older. */
  withinMs?: number;
}

interface Props extends Search {
  size?: number;
  /** Fewer columns, and only what one call finds. */
  brief?: boolean;
  empty: string;
}

function queryOf(app: string, { filter, withinMs }: Search, before?: string): PushFilter {
  const sinceMs = Math.max(Number(filter.sinceMs ?? 0), withinMs ? now() - withinMs : 0);
  return { ...filter, sinceMs: sinceMs ? String(sinceMs) : undefined, app, before };
}

export function ExportPushes({ look, ...search }: Search & { look?: 'small' }) {
  const { app } = useSession();
  const read: ReadPage<ListedPush> = async (before, signal) => {
    const { pushes, next } = await findPushes(queryOf(app, search, before), 1000, 1, signal);
    return { rows: pushes, next };
  };
  return <Export name="pushes" columns={PUSH_COLUMNS} from={read} look={look} />;
}

export function PushList({ filter, withinMs, size = 25, brief, empty }: Props) {
  const { app } = useSession();
  const pages = usePages([filter, withinMs]);
  const list = usePoll(
    (signal) => findPushes(queryOf(app, { filter, withinMs }, pages.cursor), size, brief ? 1 : CALLS_MAX, signal),
    [filter, withinMs, pages.cursor],
    // A search may look at many pushes.
    Object.values(filter).some(Boolean) ? 5000 : 2000,
  );
  const { terminal, user } = filter;

  return (
    <>
      <Loaded from={list}>
        {({ pushes, next, lookedUntilMs }) => (
          <Table
            label="Pushes"
            rows={pushes}
            rowKey={({ status }) => status.push}
            empty={
              next
                ? `No matching pushes since ${dateTime(lookedUntilMs)}. ${brief ? '“All pushes”' : 'The next page'} searches further back.`
                : empty
            }
            columns={[
              !brief && { head: 'Id', class: 'tight muted roomy', cell: ({ status }) => status.push },
              { head: 'Message', cell: (push) => <Summary push={push} terminal={terminal} brief={brief} /> },
              terminal || user
                ? {
                    head: terminal ? 'For this terminal' : 'For this user',
                    class: 'tight',
                    cell: ({ state, status }) =>
                      state === 'TARGET_STATE_UNSPECIFIED' ? (
                        <Phase status={status} />
                      ) : (
                        <StateName state={state.toLowerCase()} />
                      ),
                  }
                : !brief && {
                    head: 'Phase',
                    class: 'tight',
                    cell: ({ status }) => (
                      <>
                        <Phase status={status} />
                        <div class="cramped">
                          <StateBar counts={status} />
                        </div>
                      </>
                    ),
                  },
              {
                head: 'States',
                class: brief ? 'bar short' : 'bar short roomy',
                cell: ({ status }) =>
                  brief && (isUnreleased(status) || status.audienceUnknown) ? (
                    <Phase status={status} />
                  ) : (
                    <StateBar counts={status} />
                  ),
              },
              !terminal &&
                !user && {
                  head: 'Reached',
                  class: brief ? 'number' : 'number wide',
                  cell: ({ status }) =>
                    status.audience === '0' || isUnreleased(status) ? '–' : <Reached status={status} />,
                },
              !brief && { head: 'Audience', class: 'number wide', cell: ({ status }) => sizeOf(status) },
              brief
                ? {
                    head: 'Accepted',
                    class: 'number muted wide',
                    cell: ({ status }) => <Time ms={status.acceptedAtMs} />,
                  }
                : { head: 'Start', class: 'number wide', cell: ({ status }) => <Sent status={status} /> },
            ]}
          />
        )}
      </Loaded>
      {!brief && <Pager pages={pages} next={list.data?.next} />}
    </>
  );
}

/** A waking push's `sent` mixes native addresses, which have it, with terminals that failed to acknowledge it. */
const Reached = ({ status }: { status: Status }) => (
  <span class="when-and-who">
    {percent(reached(status), status.audience)}{' '}
    {status.wake && status.sent !== '0' && <small>+{percent(status.sent, status.audience)} sent</small>}
  </span>
);

function Summary({
  push: { status, preview },
  terminal,
  brief,
}: {
  push: ListedPush;
  terminal?: string;
  brief?: boolean;
}) {
  return (
    <div class={brief ? 'summary brief' : 'summary'}>
      <a class="id" href={href(['pushes', status.push], { terminal })}>
        <bdi>{preview.trim() || visible(status.topic)}</bdi>
      </a>
      {!brief && (
        <>
          <div class="row">
            <small>
              {status.to && (
                <>
                  to <Literal text={audienceOf(status)} />{' '}
                </>
              )}
              {preview && status.topic !== NOTIFICATION_TOPIC && (
                <>
                  on <Literal text={status.topic} />
                </>
              )}
            </small>
            <span class="chips wide">
              <Labels labels={status.labels} />
            </span>
          </div>
          <small class="narrow">
            <Sent status={status} />
          </small>
        </>
      )}
    </div>
  );
}
