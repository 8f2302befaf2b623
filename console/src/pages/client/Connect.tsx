import { useState } from 'preact/hooks';
import { answer, api } from '../../api/client';
import { submitted, type Values } from '../../lib/form';
import { useTask } from '../../lib/hooks';
import { Unreachable } from '../../lib/mqtt/connection';
import type { Login } from '../../lib/mqtt/packets';
import { permits } from '../../lib/policy';
import { usePoll } from '../../lib/poll';
import { Check, Field, Segments } from '../../ui/Field';
import { Failure, Loaded, Notice } from '../../ui/Notice';
import { isUsable, usableListeners } from './listeners';
import { randomId } from './temporary';

const IDENTITIES = [
  ['temporary', 'Temporary terminal'],
  ['own', 'Own login'],
] as const;

const SCHEME = location.protocol === 'https:' ? 'wss' : 'ws';

interface Props {
  connect: (url: string, login?: Login) => Promise<void>;
  error?: Error;
}

export function Connect({ connect, error }: Props) {
  const task = useTask();
  const [identity, setIdentity] = useState<'temporary' | 'own'>('temporary');
  const [typedUrl, setUrl] = useState<string>();
  const listeners = usePoll(
    async (signal) => usableListeners((await answer(api.GET('/v1/listeners', { signal }))).listeners, location),
    [],
    10_000,
  );

  async function run({ text, exact }: Values) {
    if (!isUsable(text('url'), location)) throw new Error(`Enter the listener as ${SCHEME}://HOST:PORT/mqtt.`);
    if (!permits(text('url'))) throw new Error('Reload the page to connect to another listener.');
    const login = { clientId: exact('clientId'), user: exact('user'), password: exact('password') };
    await connect(text('url'), identity === 'own' ? login : undefined);
  }

  return (
    <Loaded from={listeners}>
      {(urls) => (
        <form class="stack" onSubmit={submitted((values) => task.run(() => run(values)))}>
          {!urls.length && (
            <Notice tone="warn">
              No edge has a WebSocket listener that this page can use. Set <code>mqtt.{SCHEME}_address</code> on an edge
              and restart it, or enter the address of your proxy.
            </Notice>
          )}
          <div>
            <Segments label="Connect as" options={IDENTITIES} value={identity} onValue={setIdentity} />
          </div>
          {identity === 'own' ? (
            <OwnLogin />
          ) : (
            <p class="muted">
              Registers a terminal with a random id, and deletes it when you disconnect or leave this page. The app's
              ACL rules apply to it, and it receives pushes to everyone.
            </p>
          )}
          <div class="inline-form">
            <Field
              label="Listener"
              name="url"
              value={typedUrl ?? urls[0] ?? ''}
              onValue={setUrl}
              suggestions={urls}
              placeholder={`${SCHEME}://HOST:PORT/mqtt`}
              required
            />
            <button class="primary" aria-disabled={task.busy}>
              {task.busy ? 'Connecting…' : 'Connect'}
            </button>
          </div>
          <Failure error={task.error ?? error} />
          {!task.error && error instanceof Unreachable && <Advice url={error.url} />}
        </form>
      )}
    </Loaded>
  );
}

function OwnLogin() {
  const [unused] = useState(randomId);
  const [clientId, setClientId] = useState(unused);
  return (
    <>
      <div class="inline-form">
        <Field label="Client id" name="clientId" value={clientId} onValue={setClientId} required />
        <Field label="User name" name="user" />
        <Field label="Password" name="password" type="password" />
      </div>
      {/* Even with an unused client id, a token or a login step may name a real terminal. */}
      <Check
        key={clientId}
        label="Take over this login's terminal"
        required
        hint="A device with the same terminal id will be disconnected and lose its session. Its pending pushes will be delivered here instead."
      />
    </>
  );
}

function Advice({ url }: { url: string }) {
  const { protocol, host } = new URL(url);
  return (
    <p>
      Check that this computer can reach {host}, and that the browser allows this page to access the local network.{' '}
      {protocol === 'wss:' && (
        <>
          The browser must also trust the listener's certificate: import the cluster's <code>ca.pem</code>, or{' '}
          <a class="underlined" href={`https://${host}/`} target="_blank" rel="noreferrer">
            open the listener in a tab
          </a>{' '}
          to inspect and accept its certificate.
        </>
      )}
    </p>
  );
}
