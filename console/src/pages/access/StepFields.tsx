import { useState } from 'preact/hooks';
import type { LoginStep } from '../../api/types';
import { Check, CodeArea, Field, Segments, Select } from '../../ui/Field';
import { TlsFields, TrustedCas, UrlField } from '../../ui/serverFields';
import { methodOf, METHODS, type Method } from './step';

const KEYS = [
  ['url', 'Key set URL'],
  ['public', 'Public keys'],
  ['secret', 'Shared secret'],
] as const;
const SHARING = [
  ['', 'Their own terminals'],
  ['step', "Also those of the step's other users"],
  ['app', 'All terminals of the app'],
] as const;
const HOOK_LIMITS = [
  { label: 'Timeout in ms', name: 'timeoutMs', min: 1, placeholder: '3000' },
  { label: 'Cache in ms', name: 'cacheMs', min: 0, placeholder: '60000' },
  { label: 'Concurrent calls', name: 'callsMax', min: 1, placeholder: '64' },
] as const;

const asLines = (pairs: Record<string, string> = {}, separator = '=') =>
  Object.entries(pairs)
    .map((pair) => pair.join(separator))
    .sort()
    .join('\n');

/** The form of a login step. A step without a name is new. `others` are the names of all other steps. */
export function StepFields({ step, others }: { step: LoginStep; others: string[] }) {
  const [method, setMethod] = useState(methodOf(step));
  return (
    <>
      <input type="hidden" name="method" value={method} />
      <div class="fields">
        {!step.name && (
          <>
            <Field label="Name" name="name" required />
            <Select
              label="Method"
              options={Object.entries(METHODS)}
              value={method}
              onValue={(method) => setMethod(method as Method)}
            />
          </>
        )}
        <Field label="Admits to app" name="app" defaultValue={step.app} required={!step.appClaim} />
        <Select
          label="Position"
          name="before"
          options={[['', step.name ? 'Unchanged' : 'Last'], ...others.map((name) => [name, `Before ${name}`] as const)]}
        />
      </div>
      {method === 'passwd' && (
        <Check
          label="Look users up by client id instead of user name"
          name="byClientId"
          defaultChecked={step.passwd?.byClientId}
        />
      )}
      {method === 'jwt' && <JwtFields jwt={step.jwt} trust={step.trust} />}
      {method === 'hook' && <HookFields hook={step.hook} trust={step.trust} />}
      {method === 'certificate' && (
        <TrustedCas trust={step.trust} hint="The step accepts only client certificates of these CAs." />
      )}
      <Registration step={step} />
      <Conditions step={step} />
    </>
  );
}

const ServerTls = ({ allowHttp, trust }: { allowHttp?: boolean; trust?: string }) => (
  <TlsFields trust={trust}>
    <Check label="Allow a URL without TLS" name="allowHttp" defaultChecked={allowHttp} />
  </TlsFields>
);

function JwtFields({ jwt, trust }: Pick<LoginStep, 'jwt' | 'trust'>) {
  const stored = !jwt || jwt.jwksUrl ? 'url' : jwt.publicKeys ? 'public' : 'secret';
  const [keys, setKeys] = useState<(typeof KEYS)[number][0]>(stored);
  return (
    <>
      <div>
        <Segments label="Source of keys" options={KEYS} value={keys} onValue={setKeys} />
      </div>
      {keys === 'url' && (
        <>
          <UrlField url={jwt?.jwksUrl} />
          <ServerTls trust={trust} allowHttp={jwt?.allowHttp} />
        </>
      )}
      {keys === 'public' && (
        <CodeArea
          label="Keys"
          name="publicKeys"
          rows={4}
          defaultValue={jwt?.publicKeys}
          hint="In PEM, or a JWK set."
          required
        />
      )}
      {keys === 'secret' && (
        <Field
          label="Secret"
          name="secret"
          type="password"
          required={stored !== 'secret'}
          hint={stored === 'secret' ? 'Leave empty to keep the stored secret.' : 'At least 32 bytes.'}
        />
      )}
      <div class="fields">
        <Field label="Issuer" name="issuer" defaultValue={jwt?.issuer} placeholder="Any" />
        <CodeArea
          label="Audiences"
          name="audiences"
          rows={2}
          defaultValue={jwt?.audiences?.join('\n')}
          required={keys === 'url'}
          hint="One per line, or * for any."
        />
      </div>
    </>
  );
}

const HookFields = ({ hook, trust }: Pick<LoginStep, 'hook' | 'trust'>) => (
  <>
    <UrlField url={hook?.url} hint="Edges send clients' passwords to this URL." />
    <ServerTls trust={trust} allowHttp={hook?.allowHttp} />
    <CodeArea
      label="Headers"
      name="headers"
      rows={2}
      defaultValue={asLines(hook?.headers, ': ')}
      hint={`One per line, as Name: value. ${hook ? 'An empty value keeps the stored one.' : 'Values are never shown again.'}`}
    />
    <div class="inline-form">
      {HOOK_LIMITS.map((limit) => (
        <Field key={limit.name} {...limit} type="number" defaultValue={hook?.[limit.name]?.toString()} />
      ))}
    </div>
  </>
);

function Registration({ step }: { step: LoginStep }) {
  const [registers, setRegisters] = useState(!!step.register);
  return (
    <>
      <Check
        label="Register a terminal at its first login"
        name="register"
        checked={registers}
        onValue={setRegisters}
      />
      {registers && (
        <>
          <div class="fields">
            <Field label="Claim for the alias" name="alias" defaultValue={step.alias} />
            <CodeArea
              label="Tags"
              name="tags"
              rows={2}
              defaultValue={asLines(step.tags)}
              hint="One per line, as key=claim."
            />
          </div>
          <Check label="Set the alias and tags at every login" name="relabel" defaultChecked={step.relabel} />
        </>
      )}
    </>
  );
}

function Conditions({ step }: { step: LoginStep }) {
  const [sharing, setSharing] = useState(step.shareIds ?? '');
  return (
    <details class="more">
      <summary>Conditions and claims</summary>
      <div class="stack">
        <fieldset>
          <legend>Only at these listeners</legend>
          <div class="row">
            {['tcp', 'tls', 'ws', 'wss'].map((kind) => (
              <Check
                key={kind}
                label={kind}
                name="listeners"
                value={kind}
                defaultChecked={step.listeners?.includes(kind)}
              />
            ))}
          </div>
        </fieldset>
        <div class="fields">
          <Field label="Client id prefix" name="clientIdPrefix" defaultValue={step.clientIdPrefix} placeholder="Any" />
          <Field label="User name prefix" name="userPrefix" defaultValue={step.userPrefix} placeholder="Any" />
          <Field
            label="Claim for the terminal id"
            name="terminal"
            defaultValue={step.terminal}
            placeholder="The method's default"
          />
          <Field label="Claim for {user} in ACL rules" name="userClaim" defaultValue={step.userClaim} />
          <Field
            label="Claim for the app"
            name="appClaim"
            defaultValue={step.appClaim}
            hint="Replaces the app above."
          />
          <Select label="Users may log in as" name="shareIds" options={SHARING} value={sharing} onValue={setSharing} />
        </div>
        <CodeArea
          label="Required claims"
          name="require"
          rows={2}
          defaultValue={asLines(step.require)}
          hint="One per line, as claim=value."
        />
      </div>
    </details>
  );
}
