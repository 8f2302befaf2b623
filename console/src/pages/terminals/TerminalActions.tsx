import { answer, api } from '../../api/client';
import type { Values } from '../../lib/form';
import { dateTime, parseLifetime, plural, SECOND } from '../../lib/format';
import { go } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Facts } from '../../ui/Facts';
import { Check, Field, Labelled } from '../../ui/Field';
import { Notice, Words } from '../../ui/Notice';
import { Secret } from '../../ui/Secret';

export function Disconnect({ id }: { id: string }) {
  const { app } = useSession();
  async function run() {
    const { wasOnline } = await answer(
      api.POST('/v1/terminals/{id}:kick', { params: { path: { id } }, body: { app } }),
    );
    return wasOnline ? `${id} was disconnected.` : `${id} was not connected.`;
  }
  return (
    <Action label="Disconnect" title={`Disconnect ${id}?`} confirm="Disconnect" run={run}>
      <p>The connection will be closed. The terminal may reconnect at once, and its pending pushes are kept.</p>
    </Action>
  );
}

const EVERYTHING = 'Every topic of the app except $SYS';

const Topics = ({ label, name, example }: Record<'label' | 'name' | 'example', string>) => (
  <Labelled
    label={label}
    hint={`One filter per line, such as ${example}. Leave empty to allow every topic of the app except $SYS.`}
  >
    {(control) => (
      <textarea {...control} name={name} class="mono" rows={2} spellcheck={false} placeholder={EVERYTHING} />
    )}
  </Labelled>
);

/** To the API no list means everything, and an empty one nothing. */
const filtersOf = (text: string) => (text ? { filters: text.split(/\s*\n\s*/) } : undefined);

export function IssueCredential({ id }: { id: string }) {
  const { app } = useSession();
  async function run(values: Values) {
    const [subscribe, publish] = ['subscribe', 'publish'].map((name) => filtersOf(values.text(name)));
    const body = { app, ids: [id], subscribe, publish, ttlS: parseLifetime(values.text('ttl'), 'Valid for') };
    const { credentials } = await answer(api.POST('/v1/terminals:issueCredentialsPage', { body }));
    const { terminal, username, token, expires, edges } = credentials[0]!;
    return (
      <>
        <Facts
          of={{
            'Client id': terminal,
            'User name': username,
            Edges: edges.join(', '),
            'May subscribe to': subscribe?.filters.join(', ') ?? EVERYTHING,
            'May publish to': publish?.filters.join(', ') ?? EVERYTHING,
            Expires: dateTime(Number(expires) * SECOND),
          }}
        />
        <Secret label="Password" value={token} />
      </>
    );
  }
  return (
    <Action label="Issue credential" title={`A credential for ${id}`} confirm="Issue" run={run}>
      <p>The terminal uses the credential as its MQTT password. Earlier credentials stay valid.</p>
      <p class="muted">
        List only the topics that the terminal needs. Otherwise anyone with this credential can read and forge the
        messages of all other terminals.
      </p>
      <Topics label="May subscribe to" name="subscribe" example="news/#" />
      <Topics label="May publish to" name="publish" example="up/{terminal}" />
      <Field label="Valid for" name="ttl" defaultValue="24h" required />
    </Action>
  );
}

export function RevokeCredentials({ id }: { id: string }) {
  const { app } = useSession();
  const run = () =>
    api
      .POST('/v1/terminals/{id}:revoke', { params: { path: { id } }, body: { app } })
      .then(() => `The credentials of ${id} were revoked.`);
  return (
    <Action label="Revoke" title={`Revoke ${id}?`} confirm="Revoke" danger run={run}>
      <p>
        All credentials of this terminal will become invalid, and it will be disconnected without publishing its will.
        It needs a new credential to connect again.
      </p>
    </Action>
  );
}

export function Readmit({ id }: { id: string }) {
  const { app } = useSession();
  const run = () =>
    api
      .POST('/v1/terminals/{id}:readmit', { params: { path: { id } }, body: { app } })
      .then(() => `${id} was readmitted.`);
  return (
    <Action label="Readmit" look="small" title={`Readmit ${id}?`} confirm="Readmit" run={run}>
      <p>
        The terminal may log in again by a password, a login hook or a token without an issue date. All other revoked
        credentials stay invalid.
      </p>
    </Action>
  );
}

export function LogOutUser({ id, alias }: { id: string; alias: string }) {
  const { app } = useSession();
  async function run(values: Values) {
    const params = { path: { id } };
    const { taken } = values.text('signOut')
      ? await answer(api.POST('/v1/terminals/{id}:signOut', { params, body: { app, user: alias } }))
      : await answer(api.POST('/v1/terminals/{id}:logOut', { params, body: { app, alias } }));
    return `${alias} is logged out of ${id}. ${plural(taken, 'pending push was', 'pending pushes were')} dropped.`;
  }
  return (
    <Action label="Log out user" title={`Log ${alias} out of ${id}?`} confirm="Log out" danger run={run}>
      <p>The terminal will lose its alias, and the pending pushes that were addressed to the user.</p>
      <Check
        label="Sign out completely"
        name="signOut"
        hint="Also ends the connection and session, and removes the credentials, wake address and other pending pushes."
      />
    </Action>
  );
}

export function DeleteTerminal({ id }: { id: string }) {
  const { app } = useSession();
  async function run() {
    await api.POST('/v1/terminals:delete', { body: { app, ids: [id] } });
    go(['terminals']);
    return `${id} was deleted.`;
  }
  return (
    <Action label="Delete" title={`Delete ${id}?`} confirm="Delete" danger run={run}>
      <p>
        The terminal will be disconnected and its credentials will become invalid. Its tags, session and pending pushes
        will be deleted permanently.
      </p>
    </Action>
  );
}

export function TestWake({ id }: { id: string }) {
  const { app } = useSession();
  async function run() {
    const { result, words } = await answer(
      api.POST('/v1/terminals/{id}:testWake', { params: { path: { id } }, body: { app } }),
    );
    return (
      <Notice tone={result === 'accepted' ? 'good' : 'bad'}>
        <strong>{result === 'accepted' ? 'The push service accepted the wake.' : 'The wake was not confirmed.'}</strong>{' '}
        <Words text={words} />
      </Notice>
    );
  }
  return (
    <Action label="Test wake" look="small" title={`Send a test notification to ${id}?`} confirm="Send" run={run}>
      <p>The push service will deliver a real notification, which the user may see.</p>
    </Action>
  );
}
