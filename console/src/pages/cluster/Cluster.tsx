import { answer, api } from '../../api/client';
import type { Finding, NodeStatus } from '../../api/types';
import type { CsvColumn } from '../../lib/csv';
import { capitalised, count, nodesInWords, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Facts } from '../../ui/Facts';
import { Badge } from '../../ui/marks';
import { Loaded, Notice, Words } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Table } from '../../ui/Table';
import { Progress, Rebalance } from './drains';
import { NodeCard } from './NodeCard';
import { useCluster } from './nodes';

const COLUMNS: CsvColumn<NodeStatus>[] = [
  ['id', ({ node }) => node.id],
  'member',
  ['api', ({ node }) => node.api],
  ['link', ({ node }) => node.link],
  ['mqtt', ({ node }) => node.mqtt],
  'terminals',
  'applied',
  'release',
  'level',
];

export function Cluster() {
  const { may } = useSession();
  const cluster = useCluster();
  const diagnosis = usePoll((signal) => answer(api.GET('/v1/diagnosis', { signal })), [], 15_000);
  const { data } = cluster;

  return (
    <Page
      title="Cluster"
      actions={
        <>
          {data && <Export name="nodes" columns={COLUMNS} from={data.nodes} />}
          {may.changeCluster && data?.drains && <Rebalance drains={data.drains} />}
        </>
      }
      lead={data && `${plural(data.nodes.length, 'node')}. ${data.leader ? `Node ${data.leader} is the leader.` : ''}`}
    >
      <Loaded from={cluster}>
        {(cluster) => (
          <>
            {!cluster.leader && (
              <Notice tone="bad">
                The cluster has no leader. This page shows only the local view of the node that serves the console.
              </Notice>
            )}
            {cluster.upgrade && (
              <Notice tone="warn">
                <Words text={cluster.upgrade} />
              </Notice>
            )}
            {cluster.drains?.rebalance && (
              <Card title="Rebalancing">
                <Progress label="Rebalance" {...cluster.drains.rebalance} />
              </Card>
            )}
            <div class="nodes">
              {cluster.nodes.map((node) => (
                <NodeCard
                  key={node.node.id}
                  node={node}
                  cluster={cluster}
                  report={diagnosis.data?.nodes.find(({ id }) => id === node.node.id)?.report}
                />
              ))}
            </div>
            <div class="card">
              <Facts
                of={{
                  [`Level ${cluster.level}`]:
                    'The version of the data formats and features in use. Finishing an upgrade raises it.',
                  [`Term ${count(cluster.term)}`]:
                    cluster.leader &&
                    'Rises with each election of a leader. If it keeps rising, the cluster is unstable.',
                }}
              />
            </div>
          </>
        )}
      </Loaded>
      <Card
        title="Findings"
        aside={
          diagnosis.data && (
            <Export
              name="findings"
              look="small"
              columns={['severity', 'code', 'nodes', 'what', 'advice']}
              from={diagnosis.data.findings}
            />
          )
        }
      >
        <Loaded from={diagnosis}>{({ findings }) => <Findings findings={findings} />}</Loaded>
      </Card>
    </Page>
  );
}

function Findings({ findings }: { findings: Finding[] }) {
  return (
    <Table
      label="Findings"
      rows={findings}
      rowKey={({ code, nodes, what }) => `${code} ${nodes} ${what}`}
      empty="All nodes were checked, and no problems were found."
      columns={[
        {
          head: 'Severity',
          class: 'tight',
          cell: ({ severity }) => (
            <Badge tone={severity === 'problem' ? 'bad' : severity === 'warning' ? 'warn' : 'plain'}>
              {capitalised(severity)}
            </Badge>
          ),
        },
        {
          head: 'Finding and advice',
          cell: ({ nodes, what, advice }) => (
            <>
              <p>
                {nodes.length > 0 && <strong>{capitalised(nodesInWords(nodes))}: </strong>}
                <Words text={what} />
              </p>
              <p class="muted">
                <Words text={advice} />
              </p>
            </>
          ),
        },
      ]}
    />
  );
}
