import { answer, api } from '../../api/client';
import type { Values } from '../../lib/form';
import { dateTime, parseLifetime, SECOND } from '../../lib/format';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Facts } from '../../ui/Facts';
import { Field } from '../../ui/Field';
import { Secret } from '../../ui/Secret';

export function Disconnect({ id }: { id: string }) {
  const { app } = useSession();
  async function run() {
    const { wasOnline } = await answer(
      api.POST('/v1/terminals/{id}:kick', { params: { path: { id } }, body: { app } }),
    );
    return wasOnline ? `${id} is disconnected.` : `${id} was not connected.`;
  }
  return (
    <Action label="Disconnect" title={`Disconnect ${id}?`} confirm="Disconnect" run={run}>
      <p>Its connection ends. It may connect again at once, and what it is owed stays.</p>
    </Action>
  );
}

export function IssueCredential({ id }: { id: string }) {
  const { app } = useSession();
  async function run(values: Values) {
    const body = { app, ids: [id], ttlS: parseLifetime(values.text('ttl'), 'Valid for') };
    const { credentials } = await answer(api.POST('/v1/terminals:issueCredentialsPage', { body }));
    const { terminal, username, token, expires, edges } = credentials[0]!;
    return (
      <>
        <Facts
          of={{
            'Client id': terminal,
            'User name': username,
            Edges: edges.join(', '),
            Expires: dateTime(Number(expires) * SECOND),
          }}
        />
        <Secret label="Password" value={token} />
      </>
    );
  }
  return (
    <Action label="Issue credential" title={`A credential for ${id}`} confirm="Issue" run={run}>
      <p>The terminal logs in with it as its MQTT password. Earlier credentials stay valid.</p>
      <Field label="Valid for" name="ttl" defaultValue="24h" required />
    </Action>
  );
}

export function RevokeCredentials({ id }: { id: string }) {
  const { app } = useSession();
  const run = () =>
    api
      .POST('/v1/terminals/{id}:revoke', { params: { path: { id } }, body: { app } })
      .then(() => `The credentials of ${id} are void.`);
  return (
    <Action label="Revoke" title={`Revoke ${id}?`} confirm="Revoke" danger run={run}>
      <p>
        Every credential that it has becomes void, and it is disconnected without its will. It needs a new credential to
        come back.
      </p>
    </Action>
  );
}
