import { capitalised, DAY, dayRange, HOUR, MINUTE } from '../../lib/format';
import { href, setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { OUTCOMES, STATES } from '../../lib/states';
import { Field, Segments, Select, type Options } from '../../ui/Field';
import { Filters } from '../../ui/Filters';
import { Icon } from '../../ui/Icon';
import { Page } from '../../ui/Page';
import { StateName } from '../../ui/StateBar';
import { ExportPushes, PushList } from './PushList';

const NAMES = ['topic', 'label', 'key', 'state', 'within', 'from', 'until'] as const;

const VIEWS = [
  { name: '', title: 'All pushes', kind: 'LIST_KIND_BACK_END', empty: 'Nothing has been pushed yet.' },
  { name: 'campaign', title: 'In campaigns', kind: 'LIST_KIND_CAMPAIGN', empty: 'No push has a label.' },
  { name: 'scheduled', title: 'Scheduled', kind: 'LIST_KIND_SCHEDULED', empty: 'No push is scheduled.' },
  { name: 'held', title: 'Held', kind: 'LIST_KIND_HELD', empty: 'No push is held.' },
  { name: 'terminal', title: 'From terminals', kind: 'LIST_KIND_TERMINAL', empty: 'No such message is stored.' },
] as const;

const WITHIN: Options = [
  ['', 'Any time'],
  [String(15 * MINUTE), 'Last 15 minutes'],
  [String(HOUR), 'Last hour'],
  [String(DAY), 'Last 24 hours'],
  [String(7 * DAY), 'Last 7 days'],
];

const IN_STATE: Options = [
  ['', 'Any state'],
  ['pending=0', 'Settled'],
  ['delivered=100%', 'All delivered'],
  ['delivered<90%', 'Under 90% delivered'],
  ['dropped>1%', 'Over 1% dropped'],
  ...OUTCOMES.map((outcome) => [outcome, `${capitalised(outcome)} for some terminals`] as const),
];

export function Pushes() {
  const { may } = useSession();
  const { query } = useRoute();
  const { topic, key, state = '' } = query;
  const label = query.label?.trim().replace(/\s*=\s*/, '=');
  const states: Options = IN_STATE.some(([value]) => value === state) ? IN_STATE : [...IN_STATE, [state, state]];
  const view = VIEWS.find(({ name }) => name === query.kind) ?? VIEWS[0];
  const search = {
    filter: {
      kind: view.kind,
      topic,
      labels: label ? [label] : undefined,
      idempotencyKey: key,
      state: state || undefined,
      ...dayRange(query.from, query.until),
    },
    withinMs: Number(query.within),
  };

  return (
    <Page
      title="Pushes"
      lead="What was sent, to whom and by whom. Newest first."
      actions={
        <>
          {label && (
            <a class="button" href={href(['campaigns', label])}>
              Open as a campaign
            </a>
          )}
          <ExportPushes {...search} />
          {may.push && (
            <a class="button primary" href={href(['compose'])}>
              <Icon name="send" />
              New push
            </a>
          )}
        </>
      }
    >
      <Filters names={NAMES}>
        {({ typed, chosen }) => (
          <>
            <Field label="Topic" placeholder="news/#" {...typed('topic')} />
            <Field label="Label" placeholder="key=value" {...typed('label')} />
            <Field label="Idempotency key" {...typed('key')} />
            <Select label="State" options={states} {...chosen('state')} />
            <Select label="Accepted" options={WITHIN} {...chosen('within')} />
            <Field label="Accepted from" type="date" {...typed('from')} />
            <Field label="Accepted until" type="date" {...typed('until')} />
          </>
        )}
      </Filters>
      <div class="card-head">
        <Segments<string>
          label="Kind"
          options={VIEWS.map(({ name, title }) => [name, title])}
          value={view.name}
          onValue={(kind) => setQuery({ kind })}
        />
        <p class="readout roomy">
          {STATES.map((state) => (
            <StateName key={state} state={state} />
          ))}
        </p>
      </div>
      <div class="card">
        <PushList {...search} empty={NAMES.some((name) => query[name]) ? 'No push matches this search.' : view.empty} />
      </div>
    </Page>
  );
}
