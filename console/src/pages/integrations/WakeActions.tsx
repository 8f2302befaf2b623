import { answer, api } from '../../api/client';
import { readWakes } from '../../api/wakes';
import { linesOf, type Values } from '../../lib/form';
import { useSession } from '../../lib/session';
import { SERVICES, type Service } from '../../lib/wakes';
import { Action } from '../../ui/Action';
import { CodeArea, Field } from '../../ui/Field';
import { Notice } from '../../ui/Notice';
import { UrlField } from '../../ui/serverFields';

export function SetAccount({ service, details }: { service: Service; details?: Record<string, string> }) {
  const { app } = useSession();
  async function run({ text }: Values, headers: HeadersInit) {
    const body = {
      webpush: { app, webpush: { subject: text('subject'), privateKey: text('key') } },
      fcm: { app, fcm: { serviceAccount: text('key') } },
      apns: {
        app,
        apns: {
          privateKey: text('key'),
          keyId: text('keyId'),
          teamId: text('teamId'),
          topic: text('topic'),
          sandboxKeyId: text('sandboxKeyId'),
          sandboxPrivateKey: text('sandboxKey'),
        },
      },
      webhook: { app, webhook: { url: text('url'), secret: text('secret'), channels: linesOf(text('channels')) } },
    }[service];
    await api.POST('/v1/wake/services', { headers, body });
    return 'The account was saved.';
  }
  const read = async () => (await readWakes(app)).services.find((account) => account.service === service)?.details;
  const label = details ? 'Change' : 'Set';
  return (
    <Action
      label={label}
      name={`${label} ${SERVICES[service]}`}
      title={`Account for ${SERVICES[service]}`}
      confirm="Save"
      replaces={{ shown: details, read }}
      run={run}
    >
      {service === 'webpush' && (
        <>
          <Field
            label="Subject"
            name="subject"
            defaultValue={details?.subject}
            required
            hint="A mailto: or https: URL at which the services can contact you."
          />
          <CodeArea
            label="Private key"
            name="key"
            rows={3}
            hint={
              details
                ? 'Leave empty to keep the key. Another key invalidates all subscriptions.'
                : 'Leave empty to generate a key.'
            }
          />
        </>
      )}
      {service === 'fcm' && (
        <CodeArea
          label="Service account key"
          name="key"
          rows={8}
          required
          hint="The text of the JSON key file. It is never shown again."
        />
      )}
      {service === 'apns' && (
        <>
          <div class="fields">
            <Field label="Key id" name="keyId" defaultValue={details?.key_id} required />
            <Field label="Team id" name="teamId" defaultValue={details?.team_id} required />
          </div>
          <Field label="Bundle id" name="topic" defaultValue={details?.topic} required />
          <CodeArea
            label="Private key"
            name="key"
            rows={5}
            required
            hint="The text of the .p8 file. It is never shown again."
          />
          <details class="more" open={!!details?.sandbox_key_id}>
            <summary>Another key for the sandbox</summary>
            <div class="stack">
              <Field
                label="Sandbox key id"
                name="sandboxKeyId"
                defaultValue={details?.sandbox_key_id}
                hint="Leave empty if the key above serves development builds too."
              />
              <CodeArea
                label="Sandbox private key"
                name="sandboxKey"
                rows={3}
                hint={
                  details?.sandbox_key_id ? 'Leave empty to keep the key with this id.' : 'The text of its .p8 file.'
                }
              />
            </div>
          </details>
        </>
      )}
      {service === 'webhook' && (
        <>
          <UrlField
            hint={
              details
                ? `Enter it again: only its host, ${details.host}, is shown.`
                : 'Your receiver, which calls vendors such as Huawei and Xiaomi.'
            }
          />
          <Field
            label="Secret"
            name="secret"
            type="password"
            required={!details}
            hint={
              details
                ? 'Leave empty to keep the secret.'
                : 'whsec_ and 24 to 64 random bytes in base64. It is never shown again.'
            }
          />
          <CodeArea
            label="Channels"
            name="channels"
            rows={4}
            defaultValue={details?.channels?.replaceAll(' ', '\n')}
            required
            hint="One per line, with its most wakes in a second, such as huawei=6000."
          />
        </>
      )}
    </Action>
  );
}

export function RemoveAccount({ service }: { service: Service }) {
  const { app } = useSession();
  const run = () =>
    api
      .DELETE('/v1/wake/services/{service}', { params: { path: { service }, query: { app } } })
      .then(() => 'The account was removed.');
  return (
    <Action
      label="Remove"
      name={`Remove ${SERVICES[service]}`}
      title={`Remove the account for ${SERVICES[service]}?`}
      confirm="Remove"
      danger
      run={run}
    >
      <p>The account's key will be deleted, and no terminal will be woken through this service. Addresses are kept.</p>
      {service === 'webpush' && (
        <Notice tone="warn">Unless you have a copy of the key, every browser must subscribe again.</Notice>
      )}
    </Action>
  );
}

export const wakesByDefault = async (name: string, signal?: AbortSignal) =>
  (await answer(api.GET('/v1/apps/{name}', { params: { path: { name } }, signal }))).defaultWake === 'DEFAULT_WAKE_ON';

export function SwitchDefaultWake({ isOn }: { isOn: boolean }) {
  const { app } = useSession();
  const word = isOn ? 'off' : 'on';
  const body = { defaultWake: isOn ? 'DEFAULT_WAKE_OFF' : 'DEFAULT_WAKE_ON' } as const;
  const run = (_: Values, headers: HeadersInit) =>
    api
      .PATCH('/v1/apps/{name}', { params: { path: { name: app } }, headers, body })
      .then(() => `Waking by default is ${word}.`);
  return (
    <Action
      label={`Turn ${word}`}
      title={`Turn ${word} waking by default?`}
      confirm={`Turn ${word}`}
      replaces={{ shown: isOn, read: () => wakesByDefault(app) }}
      run={run}
    >
      <p>
        {isOn
          ? 'Notifications will reach locked phones and closed browsers only if their sender asks for a wake.'
          : 'Every notification that can wake will, unless its sender declines that.'}
      </p>
    </Action>
  );
}

export function SetOrigins({ origins }: { origins: string[] }) {
  const { app } = useSession();
  const run = ({ text }: Values, headers: HeadersInit) =>
    api
      .PUT('/v1/wake/origins', { headers, body: { app, origins: linesOf(text('origins')) } })
      .then(() => 'The origins were saved.');
  return (
    <Action
      label="Change"
      name="Change origins"
      title={`Web origins of ${app}`}
      confirm="Save"
      replaces={{ shown: origins, read: async () => (await readWakes(app)).origins }}
      run={run}
    >
      <CodeArea
        label="Origins"
        name="origins"
        rows={4}
        defaultValue={origins.join('\n')}
        hint="One per line, such as https://app.example.com."
      />
    </Action>
  );
}
