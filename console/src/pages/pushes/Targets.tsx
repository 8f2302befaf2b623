import { answer, api } from '../../api/client';
import type { ReadPage } from '../../api/pages';
import type { Status } from '../../api/types';
import { submitted } from '../../lib/form';
import { capitalised, count } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { MEANING, type Outcome } from '../../lib/states';
import { visible } from '../../lib/text';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Empty, Loaded } from '../../ui/Notice';
import { Pager, usePages } from '../../ui/Pager';
import { Explanation } from './Explanation';

const REASONS: Record<string, string> = {
  capped: 'over a frequency cap',
  'held-out': 'held out by a variant',
};

export function Targets({ status, state }: { status: Status; state: Outcome }) {
  const { app } = useSession();
  const { terminal } = useRoute().query;
  const { push } = status;
  const pages = usePages([state]);
  const listed = state === 'handed-over' ? ('HANDED_OVER' as const) : (state.toUpperCase() as Uppercase<typeof state>);
  const read: ReadPage<string> = async (after, signal, limit) => {
    const params = { path: { push }, query: { app, state: listed, after, limit } };
    const { ids, next } = await answer(api.GET('/v1/pushes/{push}/targets:page', { params, signal }));
    return { rows: ids, next };
  };
  const list = usePoll((signal) => read(pages.cursor, signal, 24), [state, pages.cursor], 3000);
  const byReason: Partial<Record<Outcome, Record<string, string>>> = {
    dropped: status.droppedByReason,
    unwakeable: status.wake?.unwakeableByReason,
  };
  const reasons = Object.entries(byReason[state] ?? {}).sort();

  return (
    <Card
      title={`${capitalised(state)} terminals`}
      aside={
        <>
          <form class="joined" onSubmit={submitted((values) => setQuery({ terminal: values.text('terminal') }))}>
            <input
              name="terminal"
              class="small"
              aria-label="Terminal id"
              placeholder="Terminal id"
              autocomplete="off"
              required
            />
            <button class="small">Explain</button>
          </form>
          <Export name={`${state} terminals`} look="small" columns={[['terminal', (id) => id]]} from={read} />
        </>
      }
    >
      <p class="muted">
        {MEANING[state]}{' '}
        {reasons.length > 0 &&
          `${capitalised(reasons.map(([reason, n]) => `${REASONS[reason] ?? reason}: ${count(n)}`).join(', '))}. `}
        Select a terminal for an explanation.
      </p>
      <Loaded from={list}>
        {({ rows: ids }) =>
          ids.length ? (
            <ul class="targets">
              {ids.map((id) => (
                <li key={id}>
                  <button title={visible(id)} aria-pressed={id === terminal} onClick={() => setQuery({ terminal: id })}>
                    {visible(id)}
                  </button>
                </li>
              ))}
            </ul>
          ) : (
            <Empty>No terminal is in this state.</Empty>
          )
        }
      </Loaded>
      {terminal && <Explanation push={push} terminal={terminal} />}
      <Pager pages={pages} next={list.data?.next} />
    </Card>
  );
}
