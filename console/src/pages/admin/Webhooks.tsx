import { answer, api, nullIf } from '../../api/client';
import type { Webhook } from '../../api/types';
import type { Values } from '../../lib/form';
import { dateTime, duration, MINUTE, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Check } from '../../ui/Field';
import { Badge, Time } from '../../ui/marks';
import { Empty, Loaded, Words } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Secret } from '../../ui/Secret';
import { UrlField } from '../../ui/serverFields';

const KINDS = [
  { title: 'Receipts', path: '/v1/webhook', about: 'The delivery outcomes of each push.' },
  {
    title: 'Events',
    path: '/v1/events/webhook',
    about: 'Messages that terminals publish to selected topics, and their connects and disconnects.',
  },
  { title: 'Fallbacks', path: '/v1/fallback/webhook', about: 'Terminals that a push has not reached by its deadline.' },
] as const;

type Kind = (typeof KINDS)[number];

const readHook = ({ path }: Kind, app: string, signal?: AbortSignal) =>
  answer(api.GET(path, { params: { query: { app } }, signal })).catch(nullIf('WEBHOOK_NOT_FOUND'));

const settingsOf = (hook: Webhook | null) => hook && [hook.url, hook.expand, hook.states, hook.setAtMs];

export function Webhooks() {
  const { app } = useSession();
  return (
    <Page title="Webhooks" lead={`Where the receipts, events and fallbacks of ${app} are posted.`}>
      <div class="columns">
        {KINDS.map((kind) => (
          <Hook key={kind.path} kind={kind} />
        ))}
      </div>
    </Page>
  );
}

function Health({ hook }: { hook: Webhook }) {
  if (hook.gone) return <Badge tone="bad">Stopped by HTTP 410</Badge>;
  if (hook.failures !== '0') return <Badge tone="bad">Failing</Badge>;
  return Number(hook.lagMs) > MINUTE ? <Badge tone="warn">Lagging</Badge> : <Badge tone="good">Keeping up</Badge>;
}

function Hook({ kind }: { kind: Kind }) {
  const { app } = useSession();
  const params = { query: { app } };
  const polled = usePoll((signal) => readHook(kind, app, signal), [], 5000);
  const name = `the webhook for ${kind.title.toLowerCase()}`;

  return (
    <Card title={kind.title} aside={polled.data && <Health hook={polled.data} />}>
      <p class="muted">{kind.about}</p>
      <Loaded from={polled}>
        {(hook) => (
          <>
            {hook ? (
              <Facts
                of={{
                  URL: <span class="mono">{hook.url}</span>,
                  Lag: hook.lagMs === '0' ? 'None' : duration(Number(hook.lagMs)),
                  States: kind.title === 'Receipts' && (hook.states.join(', ') || 'All'),
                  Failed: hook.failures !== '0' && `${plural(hook.failures, 'time')} in a row`,
                  'Last error': hook.lastError && <Words text={hook.lastError} />,
                  'Next retry': hook.nextAttemptMs !== '0' && <Time ms={hook.nextAttemptMs} />,
                  'Set at': dateTime(hook.setAtMs),
                  'Old secret':
                    hook.oldSecretUntilMs !== '0' && `Still used for signing until ${dateTime(hook.oldSecretUntilMs)}`,
                }}
              />
            ) : (
              <Empty>No webhook is set.</Empty>
            )}
            <div class="row end foot">
              {hook && (
                <Action
                  key="remove"
                  label="Remove"
                  title={`Remove ${name}?`}
                  confirm="Remove"
                  danger
                  run={() => api.DELETE(kind.path, { params }).then(() => 'The webhook was removed.')}
                >
                  <p>Posting will stop. The webhook's secret and its position in the stream will be deleted.</p>
                  {kind.title === 'Fallbacks' && <p>Items that have not been posted yet will be discarded.</p>}
                </Action>
              )}
              <SetHook key="set" kind={kind} name={name} hook={hook} />
            </div>
          </>
        )}
      </Loaded>
    </Card>
  );
}

function SetHook({ kind, name, hook }: { kind: Kind; name: string; hook: Webhook | null }) {
  const { app } = useSession();
  async function run(values: Values, headers: HeadersInit) {
    const body = {
      app,
      url: values.text('url'),
      states: hook?.states,
      expand: !!values.text('expand'),
      newSecret: !!values.text('newSecret'),
    };
    const { secret } = await answer(api.PUT(kind.path, { headers, body }));
    return secret ? <Secret label="Signing secret" value={secret} /> : 'The webhook was saved.';
  }
  return (
    <Action
      label={hook ? 'Change' : 'Set'}
      title={`Set ${name}`}
      confirm="Save"
      replaces={{ shown: settingsOf(hook), read: () => readHook(kind, app).then(settingsOf) }}
      run={run}
    >
      <UrlField url={hook?.url} hint="The leader calls this URL from inside your network." />
      {kind.title === 'Receipts' && (
        <Check
          label="List terminals by id"
          hint="Otherwise receipts contain sets of terminal numbers."
          name="expand"
          defaultChecked={hook?.expand}
        />
      )}
      {hook && (
        <Check
          label="Generate a new secret"
          hint="For 24 hours, requests are signed with the old secret too."
          name="newSecret"
        />
      )}
    </Action>
  );
}
