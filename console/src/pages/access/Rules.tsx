import { useState } from 'preact/hooks';
import { answer, api } from '../../api/client';
import { linesOf, type Values } from '../../lib/form';
import { capitalised } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { CodeArea } from '../../ui/Field';
import { Badge, Literal } from '../../ui/marks';
import { Loaded, Notice, Words } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Table } from '../../ui/Table';

const EXAMPLE = 'allow all devices/{terminal}/#\nallow subscribe news/#';

const readRules = async (app: string, signal?: AbortSignal) =>
  (await answer(api.GET('/v1/rules', { params: { query: { app } }, signal }))).rules;

function parse(rule: string, index: number) {
  const [decision = '', action = '', ...filter] = rule.split(' ');
  return { no: index + 1, decision, action, filter: filter.join(' ') };
}

export function Rules() {
  const { app, may } = useSession();
  const polled = usePoll((signal) => readRules(app, signal), [], 5000);
  return (
    <Page
      title="ACL rules"
      lead={`Where the terminals of ${app} may publish and subscribe.`}
      actions={may.changeCluster && polled.data && <EditRules rules={polled.data} />}
    >
      <Loaded from={polled}>
        {(rules) => (
          <div class="card">
            <Table
              label="ACL rules"
              rows={rules.map(parse)}
              rowKey={({ no }) => String(no)}
              empty="There are no rules, so a terminal may use every topic except $SYS, unless its own login restricts it."
              columns={[
                { head: 'Order', class: 'tight muted wide', cell: ({ no }) => no },
                {
                  head: 'Decision',
                  class: 'tight',
                  cell: ({ decision }) => (
                    <Badge tone={decision === 'allow' ? 'good' : 'bad'}>{capitalised(decision)}</Badge>
                  ),
                },
                { head: 'Action', class: 'tight', cell: ({ action }) => capitalised(action) },
                { head: 'Topic filter', cell: ({ filter }) => <Literal text={filter} /> },
              ]}
            />
            {rules.length > 0 && (
              <small>
                The first matching rule decides, and whatever no rule matches is denied. Pushes by id, alias or tag need
                no permission.
              </small>
            )}
          </div>
        )}
      </Loaded>
    </Page>
  );
}

function EditRules({ rules }: { rules: string[] }) {
  const { app } = useSession();
  async function run(values: Values, headers: HeadersInit) {
    await api.PUT('/v1/rules', { headers, body: { app, rules: linesOf(values.text('rules')) } });
    return 'The rules were saved.';
  }
  return (
    <Action
      label="Edit rules"
      look="primary"
      title={`ACL rules of ${app}`}
      confirm="Save"
      replaces={{ shown: rules, read: () => readRules(app) }}
      run={run}
    >
      <RuleFields rules={rules} />
    </Action>
  );
}

function RuleFields({ rules }: { rules: string[] }) {
  const [text, setText] = useState(rules.join('\n'));
  return (
    <>
      <CodeArea
        label="Rules"
        name="rules"
        rows={10}
        value={text}
        onValue={setText}
        placeholder={EXAMPLE}
        hint={
          <Words text="One per line: `allow` or `deny`, then `publish`, `subscribe` or `all`, then a filter, which may contain `{terminal}`, `{user}`, `{alias}` or `{tag:KEY}`." />
        }
      />
      <Notice tone="warn">
        {text.trim()
          ? 'Connected terminals will at once lose the subscriptions that these rules deny.'
          : 'Without rules, every topic except $SYS is allowed.'}
      </Notice>
    </>
  );
}
