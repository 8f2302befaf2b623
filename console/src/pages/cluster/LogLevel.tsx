import { answer, api } from '../../api/client';
import type { Values } from '../../lib/form';
import { duration, nodesInWords, parseDuration } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Card } from '../../ui/Card';
import { Field, Select } from '../../ui/Field';
import { Literal } from '../../ui/marks';
import { Loaded, Words } from '../../ui/Notice';
import { Table } from '../../ui/Table';

export function LogLevel() {
  const { may } = useSession();
  const levels = usePoll((signal) => answer(api.GET('/v1/logLevel', { signal })), [], 10_000);
  const ids = levels.data?.nodes.map(({ node }) => node);
  return (
    <Card title="Log level" aside={may.changeCluster && ids && <Change ids={ids} />}>
      <Loaded from={levels}>
        {({ nodes }) => (
          <Table
            label="Log filters"
            rows={nodes}
            rowKey={({ node }) => node}
            empty="No nodes are known."
            columns={[
              { head: 'Node', class: 'tight', cell: ({ node }) => <strong>Node {node}</strong> },
              {
                head: 'Filter',
                cell: ({ filter, configured, leftMs, error }) =>
                  error ? (
                    <span class="muted">
                      Unknown. <Words text={error} />
                    </span>
                  ) : (
                    <>
                      <Literal text={filter} />
                      {leftMs !== '0' && (
                        <p class="muted">
                          For another {duration(Number(leftMs))}, then <Literal text={configured} />
                        </p>
                      )}
                    </>
                  ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

async function change(values: Values) {
  const filter = values.text('filter');
  // To the API, 0 would mean its default.
  const forMs = String(Math.max(1, parseDuration(values.text('for'), 'Duration')));
  const { nodes } = await answer(api.PUT('/v1/logLevel', { body: { node: values.text('node'), filter, forMs } }));
  const failed = nodes.filter(({ error }) => error).map(({ node }) => node);
  if (failed.length === nodes.length) throw new Error(nodes[0]?.error);
  return `The log level was ${filter ? 'changed' : 'reset'}${failed.length ? `, except on ${nodesInWords(failed)}` : ''}.`;
}

const Change = ({ ids }: { ids: string[] }) => (
  <Action
    label="Change"
    name="Change the log level"
    look="small"
    title="Change the log level"
    confirm="Apply"
    run={change}
  >
    <Select label="Node" name="node" options={[['0', 'All nodes'], ...ids.map((id) => [id, `Node ${id}`] as const)]} />
    <Field
      label="Filter"
      name="filter"
      suggestions={['debug', 'info,edge=debug', 'info,control=debug']}
      hint="For example info,edge=debug. Leave empty to return to the configured filter."
    />
    <Field
      label="Duration"
      name="for"
      defaultValue="10m"
      required
      hint="At most 1d. Then the configured filter applies again."
    />
  </Action>
);
