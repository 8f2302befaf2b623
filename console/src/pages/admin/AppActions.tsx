import { useState } from 'preact/hooks';
import { answer, api } from '../../api/client';
import type { App, Quotas } from '../../api/types';
import type { Values } from '../../lib/form';
import { count } from '../../lib/format';
import { go } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Field, Select, type Options } from '../../ui/Field';

const QUOTAS = [
  ['terminals', 'Registered terminals'],
  ['connections', 'Connections'],
  ['pushesPerS', 'Pushes per second'],
  ['pushesBurst', 'Push burst size'],
  ['storedBytes', 'Stored bytes'],
  ['subscriptions', 'Subscriptions per session'],
] as const;

const QuotaFields = ({ quotas }: { quotas?: Quotas }) => (
  <div class="fields">
    {QUOTAS.map(([name, label]) => (
      <Field
        key={name}
        label={label}
        name={name}
        type="number"
        min={0}
        max={name === 'subscriptions' ? 100_000 : Number.MAX_SAFE_INTEGER}
        placeholder={name === 'pushesBurst' || name === 'subscriptions' ? 'Default' : 'No limit'}
        defaultValue={Number(quotas?.[name]) ? String(quotas?.[name]) : ''}
      />
    ))}
  </div>
);

const quotasOf = (values: Values): Quotas =>
  Object.fromEntries(QUOTAS.map(([name]) => [name, String(Number(values.text(name)))]));

export function CreateApp() {
  async function run(values: Values) {
    const { name } = await answer(
      api.POST('/v1/apps', { body: { name: values.text('name'), quotas: quotasOf(values) } }),
    );
    return `The app ${name} was created.`;
  }
  return (
    <Action label="New app" look="primary" title="New app" confirm="Create" run={run}>
      <Field label="Name" name="name" required />
      <QuotaFields />
    </Action>
  );
}

export function EditQuotas({ app: { name, quotas } }: { app: App }) {
  const params = { path: { name } };
  const read = async () => (await answer(api.GET('/v1/apps/{name}', { params }))).quotas;
  const run = (values: Values, headers: HeadersInit) =>
    api
      .PATCH('/v1/apps/{name}', { params, headers, body: { quotas: quotasOf(values) } })
      .then(() => `The quotas of ${name} were saved.`);
  return (
    <Action
      label="Quotas"
      name={`Quotas of ${name}`}
      look="small"
      title={`Quotas of ${name}`}
      confirm="Save"
      replaces={{ shown: quotas, read }}
      run={run}
    >
      <p class="muted">Lowering a quota removes nothing that the app already has.</p>
      <QuotaFields quotas={quotas} />
    </Action>
  );
}

const WHEN_FULL: Options<App['whenFull']> = [
  ['WHEN_FULL_DROP', 'Drop further messages for that subscriber'],
  ['WHEN_FULL_WAIT', 'Slow the publishers, then refuse their messages'],
];

function WhenFullField({ initial }: { initial: string }) {
  const [value, setValue] = useState(initial);
  return (
    <Select
      label="When a subscriber's backlog is full"
      hint="Waiting loses no acknowledged message, but one absent subscriber holds up everyone who publishes to its topics."
      name="whenFull"
      options={WHEN_FULL}
      value={value}
      onValue={setValue}
    />
  );
}

export function EditWhenFull({ app: { name, whenFull } }: { app: App }) {
  const params = { path: { name } };
  const read = async () => (await answer(api.GET('/v1/apps/{name}', { params }))).whenFull;
  const run = (values: Values, headers: HeadersInit) =>
    api
      .PATCH('/v1/apps/{name}', { params, headers, body: { whenFull: values.text('whenFull') as App['whenFull'] } })
      .then(() => `The setting of ${name} was saved.`);
  return (
    <Action
      label="Backlogs"
      name={`Backlogs of ${name}`}
      look="small"
      title={`Backlogs of ${name}`}
      confirm="Save"
      replaces={{ shown: whenFull, read }}
      run={run}
    >
      <WhenFullField initial={whenFull} />
    </Action>
  );
}

export function DeleteApp({ app: { name, terminals } }: { app: App }) {
  const chosen = useSession().app;
  async function run(values: Values) {
    await api.DELETE('/v1/apps/{name}', { params: { path: { name }, query: { confirm: values.text('confirm') } } });
    if (name === chosen) go(['apps'], { app: '' });
    return `The app ${name} was deleted.`;
  }
  return (
    <Action
      label="Delete"
      name={`Delete ${name}`}
      look="small"
      title={`Delete ${name}?`}
      confirm="Delete"
      danger
      run={run}
    >
      <p>
        The app's terminals ({count(terminals)}) will be disconnected, its tokens and credentials will become invalid,
        and all its data will be deleted permanently.
      </p>
      <Field label="Type the name to confirm" name="confirm" required />
    </Action>
  );
}
