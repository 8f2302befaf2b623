import { answer, api } from '../../api/client';
import type { BridgeStatus } from '../../api/types';
import { linesOf, type Values } from '../../lib/form';
import { count } from '../../lib/format';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Check, CodeArea, Field, Select } from '../../ui/Field';
import { TlsFields } from '../../ui/serverFields';

type Bridge = BridgeStatus['bridge'];

const PROTOCOLS = [
  ['', 'MQTT 5'],
  ['3.1.1', "3.1.1 with mosquitto's bridge bit"],
  ['3.1.1-plain', 'Plain 3.1.1'],
] as const;

export const readBridges = (signal?: AbortSignal) => answer(api.GET('/v1/bridges', { signal }));

const ConnectionFields = ({ old }: { old?: Bridge }) => (
  <>
    <Field
      label="URL"
      name="url"
      defaultValue={old?.url}
      placeholder="mqtts://HOST:8883"
      required
      hint="An edge connects to this address from inside your network."
    />
    <div class="fields">
      <Field label="User name" name="user" defaultValue={old?.user} />
      <Field label="Password" name="password" type="password" placeholder={old && 'Unchanged'} />
    </div>
    {old && <Check label="Remove the stored password" name="remove" value="password" />}
    <TlsFields trust={old?.trust}>
      <CodeArea
        label="Client certificate and key"
        name="identity"
        rows={3}
        placeholder={old && 'Unchanged'}
        hint="In PEM. They are never shown again."
      />
      {old && <Check label="Remove the stored client certificate" name="remove" value="identity" />}
      <Check label="Allow a URL without TLS" name="allowClear" />
    </TlsFields>
  </>
);

function connectionFrom({ text, exact, all }: Values) {
  // The API keeps a secret that is absent, and removes one that is empty.
  const secret = (name: string) => exact(name) || (all('remove').includes(name) ? '' : undefined);
  return {
    url: text('url'),
    user: exact('user'),
    password: secret('password'),
    trust: text('trust'),
    identity: secret('identity'),
    allowClear: !!text('allowClear'),
  };
}

export function AddBridge() {
  const { app } = useSession();
  async function run(values: Values) {
    const { text } = values;
    const body = {
      app,
      name: text('name'),
      protocol: text('protocol'),
      clientId: text('clientId'),
      inward: linesOf(text('inward')),
      outward: linesOf(text('outward')),
      ...connectionFrom(values),
    };
    await api.POST('/v1/bridges', { body });
    return `The bridge ${body.name} was added.`;
  }
  return (
    <Action label="New bridge" look="primary" title={`New bridge for ${app}`} confirm="Add" run={run}>
      <Field label="Name" name="name" required />
      <div class="fields">
        <CodeArea label="Topics in" name="inward" rows={2} hint="From the other broker. One filter per line." />
        <CodeArea label="Topics out" name="outward" rows={2} hint="To the other broker. One filter per line." />
        <Select label="Protocol" name="protocol" options={PROTOCOLS} />
        <Field label="Client id" name="clientId" placeholder="Generated" />
      </div>
      <ConnectionFields />
    </Action>
  );
}

export function EditBridge({ bridge }: { bridge: Bridge }) {
  const { name } = bridge;
  const read = async () => (await readBridges()).bridges.find((status) => status.bridge.name === name)?.bridge;
  const run = (values: Values, headers: HeadersInit) =>
    api
      .PATCH('/v1/bridges/{name}', { params: { path: { name } }, headers, body: connectionFrom(values) })
      .then(() => `The bridge ${name} was saved.`);
  return (
    <Action
      label="Edit"
      name={`Edit ${name}`}
      title={`Connection of the bridge ${name}`}
      confirm="Save"
      replaces={{ shown: bridge, read }}
      run={run}
    >
      <p class="muted">
        The bridge will reconnect, and keep its waiting messages. For other topics, add another bridge.
      </p>
      <ConnectionFields old={bridge} />
    </Action>
  );
}

export function RemoveBridge({ status }: { status: BridgeStatus }) {
  const { name } = status.bridge;
  const run = () =>
    api.DELETE('/v1/bridges/{name}', { params: { path: { name } } }).then(() => `The bridge ${name} was removed.`);
  return (
    <Action
      label="Remove"
      name={`Remove ${name}`}
      title={`Remove the bridge ${name}?`}
      confirm="Remove"
      danger
      run={run}
    >
      <p>
        The bridge's sessions will end on both sides. This discards the messages that wait here ({count(status.waiting)}
        ) and at the other broker.
      </p>
    </Action>
  );
}
