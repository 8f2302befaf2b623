import { answer, api } from '../../api/client';
import type { LoginStep } from '../../api/types';
import type { Values } from '../../lib/form';
import { dateTime, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { Action } from '../../ui/Action';
import { Card } from '../../ui/Card';
import { Loaded, Notice } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Table } from '../../ui/Table';
import { PasswordUsers } from './PasswordUsers';
import { methodOf, METHODS, stepFrom } from './step';
import { StepFields } from './StepFields';
import { TestLogin } from './TestLogin';

const readLogins = (signal?: AbortSignal) => answer(api.GET('/v1/logins', { signal }));

export function Logins() {
  const { may } = useSession();
  return (
    <Page title="Logins" lead="How terminals log in without a credential of this cluster.">
      {may.changeCluster ? <Steps /> : <Notice tone="plain">Login steps need an admin token for all apps.</Notice>}
      <div class="columns top">
        {may.changeCluster && <TestLogin />}
        <PasswordUsers />
      </div>
    </Page>
  );
}

function Summary({ step }: { step: LoginStep }) {
  // Only the server is shown, because the rest of a URL may hold a secret.
  const server = (step.hook?.url || step.jwt?.jwksUrl)?.split(/[/?#]/)[2];
  return (
    <div class="lines">
      <strong>{step.name}</strong>
      <small>
        {[METHODS[methodOf(step)], server, step.register && 'registers terminals'].filter(Boolean).join(' · ')}
      </small>
    </div>
  );
}

function conditionsOf({ listeners, clientIdPrefix, userPrefix }: LoginStep) {
  const parts = [
    listeners?.length && `Listeners ${listeners.join(', ')}`,
    clientIdPrefix && `Ids ${clientIdPrefix}…`,
    userPrefix && `Users ${userPrefix}…`,
  ];
  return visible(parts.filter(Boolean).join(' · ')) || 'Every client';
}

function Steps() {
  const polled = usePoll(readLogins, [], 5000);
  const names = polled.data?.logins.map(({ name }) => name) ?? [];
  return (
    <Card title="Login steps" aside={polled.data && <SaveStep names={names} />}>
      <Loaded from={polled}>
        {({ logins, revoked }) => (
          <>
            <Table
              label="Login steps"
              rows={logins}
              rowKey={({ name }) => name}
              empty="There are no login steps. Add one to accept passwords, JWTs or client certificates, or to ask your own server."
              columns={[
                { head: 'Order', class: 'tight muted wide', cell: ({ name }) => names.indexOf(name) + 1 },
                { head: 'Step', cell: (step) => <Summary step={step} /> },
                {
                  head: 'App',
                  class: 'unbroken',
                  cell: ({ app, appClaim }) => (appClaim ? `By claim ${visible(appClaim)}` : app),
                },
                { head: 'Applies to', class: 'wide', cell: conditionsOf },
                {
                  head: 'Actions',
                  class: 'actions',
                  cell: (step) => (
                    <div class="row end several">
                      <SaveStep old={step} names={names} />
                      <RemoveStep name={step.name} />
                    </div>
                  ),
                },
              ]}
            />
            {revoked.map((list) => (
              <small key={list.issuer}>
                {visible(list.issuer)} has revoked {plural(list.count, 'certificate')}, as of{' '}
                {dateTime(list.issuedAtMs)}.
              </small>
            ))}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function SaveStep({ old, names }: { old?: LoginStep; names: string[] }) {
  const { app } = useSession();
  async function run(values: Values, headers: HeadersInit) {
    const login = stepFrom(values, old);
    await api.POST('/v1/logins', {
      // A new step depends on no read: the cluster refuses a name that exists.
      headers: old && headers,
      body: { login, before: values.text('before'), ...(old && { replace: true, keepSecrets: true }) },
    });
    return `The login step ${login.name} was saved.`;
  }
  return (
    <Action
      label={old ? 'Edit' : 'New step'}
      name={old && `Edit step ${old.name}`}
      look="small"
      title={old ? `Login step ${old.name}` : 'New login step'}
      confirm="Save"
      replaces={
        old && { shown: old, read: async () => (await readLogins()).logins.find(({ name }) => name === old.name) }
      }
      run={run}
    >
      <StepFields step={old ?? { app }} others={names.filter((name) => name !== old?.name)} />
    </Action>
  );
}

function RemoveStep({ name }: { name: string }) {
  const run = () =>
    api.DELETE('/v1/logins/{name}', { params: { path: { name } } }).then(() => `The login step ${name} was removed.`);
  return (
    <Action
      label="Remove"
      name={`Remove step ${name}`}
      look="small"
      title={`Remove the login step ${name}?`}
      confirm="Remove"
      danger
      run={run}
    >
      <p>All terminals that this step has admitted will be disconnected.</p>
    </Action>
  );
}
