import { answer, api } from '../../api/client';
import { linesOf, type Values } from '../../lib/form';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { CodeArea, Field } from '../../ui/Field';
import { Notice } from '../../ui/Notice';

export const SERVICES = { webpush: 'Web Push', fcm: 'Firebase (FCM)', apns: 'Apple (APNs)' };

export type Service = keyof typeof SERVICES;

export const readWakes = (app: string, signal?: AbortSignal) =>
  answer(api.GET('/v1/wake/services', { params: { query: { app } }, signal }));

export function SetAccount({ service, details }: { service: Service; details?: Record<string, string> }) {
  const { app } = useSession();
  async function run({ text }: Values, headers: HeadersInit) {
    const body = {
      webpush: { app, webpush: { subject: text('subject'), privateKey: text('key') } },
      fcm: { app, fcm: { serviceAccount: text('key') } },
      apns: {
        app,
        apns: { privateKey: text('key'), keyId: text('keyId'), teamId: text('teamId'), topic: text('topic') },
      },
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
