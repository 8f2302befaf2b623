import type { ClusterStatus, NodeStatus } from '../../api/types';
import type { CsvColumn } from '../../lib/csv';
import { count, plural } from '../../lib/format';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Facts } from '../../ui/Facts';
import { Loaded, Notice, Words } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Rebalance, RebalanceProgress } from './drains';
import { Findings, useDiagnosis } from './Findings';
import { LogLevel } from './LogLevel';
import { NodeCard } from './NodeCard';
import { knownTerminals, useCluster } from './nodes';

/** An unknown figure is an empty cell. */
const columnsOf = (cluster: ClusterStatus): CsvColumn<NodeStatus>[] => [
  ['id', ({ node }) => node.id],
  'member',
  ['api', ({ node }) => node.api],
  ['link', ({ node }) => node.link],
  ['mqtt', ({ node }) => node.mqtt],
  ['terminals', (node) => knownTerminals(cluster, node)],
  ['applied', ({ applied, digest }) => digest && applied],
  'release',
  ['level', ({ level }) => level || ''],
];

export function Cluster() {
  const { may } = useSession();
  const cluster = useCluster();
  const diagnosis = useDiagnosis();
  const { data } = cluster;

  return (
    <Page
      title="Cluster"
      actions={
        <>
          {data && <Export name="nodes" columns={columnsOf(data)} from={data.nodes} />}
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
                <RebalanceProgress {...cluster.drains.rebalance} />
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
      <Findings from={diagnosis} />
      <LogLevel />
    </Page>
  );
}
