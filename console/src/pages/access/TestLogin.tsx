import { useState } from 'preact/hooks';
import { answer, api } from '../../api/client';
import type { LoginTest } from '../../api/types';
import { toBase64, utf8 } from '../../lib/bytes';
import { submitted, type Values } from '../../lib/form';
import { capitalised } from '../../lib/format';
import { useTask } from '../../lib/hooks';
import { formatLabels } from '../../lib/labels';
import type { Tone } from '../../lib/states';
import { visible } from '../../lib/text';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { CodeArea, Field, Select } from '../../ui/Field';
import { Badge } from '../../ui/marks';
import { Failure, Notice, Words } from '../../ui/Notice';
import { Table } from '../../ui/Table';

const LISTENERS = ['tls', 'tcp', 'wss', 'ws'].map((kind) => [kind, kind] as const);

const OUTCOMES: Record<string, [Tone, string]> = {
  allow: ['good', 'Allowed'],
  deny: ['bad', 'Denied'],
  failed: ['bad', 'Failed'],
  busy: ['warn', 'Busy'],
  pass: ['plain', 'Not recognised'],
};

const outcomeOf = (outcome: string): [Tone, string] => OUTCOMES[outcome] ?? ['plain', capitalised(outcome)];

export function TestLogin() {
  const task = useTask();
  const [result, setResult] = useState<LoginTest>();

  async function run({ text, exact }: Values) {
    setResult(undefined);
    const body = {
      clientId: exact('clientId'),
      user: exact('user') || undefined,
      password: toBase64(utf8(exact('password'))) || undefined,
      listener: text('listener'),
      address: text('address'),
      certificate: text('certificate'),
    };
    setResult(await answer(api.POST('/v1/logins:test', { body })));
  }

  return (
    <Card title="Test a login">
      <form class="stack" onSubmit={submitted((values) => task.run(() => run(values)))}>
        <div class="fields">
          <Field label="Client id" name="clientId" required />
          <Select label="Listener" name="listener" options={LISTENERS} />
          <Field label="User name" name="user" />
          <Field label="Password or token" name="password" type="password" />
        </div>
        <details class="more">
          <summary>Certificate and address</summary>
          <div class="stack">
            <CodeArea
              label="Client certificate"
              name="certificate"
              rows={3}
              hint="The chain in PEM, without the key."
            />
            <Field label="IP address" name="address" placeholder="127.0.0.1" />
          </div>
        </details>
        <div class="row">
          <button aria-disabled={task.busy}>Test</button>
          <small>Calls hooks and issuers, but registers and disconnects nobody.</small>
        </div>
      </form>
      <Failure error={task.error} />
      <div class="stack" aria-live="polite">
        {result && <Result result={result} />}
      </div>
    </Card>
  );
}

function Result({ result }: { result: LoginTest }) {
  const [tone, outcome] = outcomeOf(result.outcome);
  return (
    <>
      <Notice tone={tone}>
        <strong>{outcome}.</strong> <Words text={result.why} />
      </Notice>
      {result.outcome === 'allow' && (
        <Facts
          of={{
            Terminal: `${visible(result.terminal)} in ${result.app}${result.registers ? ', would be registered' : ''}`,
            Alias: visible(result.alias),
            Tags: visible(formatLabels(result.tags)),
            'ACL rules': result.hasRules ? (
              <pre tabIndex={0}>{visible(result.rules.join('\n')) || 'Every topic is denied.'}</pre>
            ) : (
              'None: every topic except $SYS is allowed'
            ),
          }}
        />
      )}
      <Table
        label="Decisions"
        rows={result.steps}
        rowKey={({ name }) => name}
        empty="No login step was asked."
        columns={[
          { head: 'Step', class: 'unbroken', cell: ({ name }) => name },
          {
            head: 'Decision',
            class: 'tight',
            cell: (step) => <Badge tone={outcomeOf(step.outcome)[0]}>{outcomeOf(step.outcome)[1]}</Badge>,
          },
          { head: 'Cause', cell: ({ why }) => <Words text={why} /> },
        ]}
      />
    </>
  );
}
