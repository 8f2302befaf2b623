import type { ClusterStatus, NodeReport, NodeStatus } from '../../api/types';
import { bytes, count, day, DAY, SECOND } from '../../lib/format';
import { now } from '../../lib/now';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Badge, Meter, Time } from '../../ui/marks';
import { Words } from '../../ui/Notice';
import { DrainNode, DrainProgress, UndrainNode } from './drains';
import { drainOf, KNOWN, NodeState, rolesOf, terminalsAt } from './nodes';

export function NodeCard({ node, cluster, report }: { node: NodeStatus; cluster: ClusterStatus; report?: NodeReport }) {
  const { may } = useSession();
  const { id, api, mqtt } = node.node;
  const drain = drainOf(cluster, node);
  const leads = id === cluster.leader;

  return (
    <Card
      title={`Node ${id}`}
      aside={
        <>
          {leads && <Badge tone="busy">Leader</Badge>}
          <NodeState node={node} cluster={cluster} />
        </>
      }
    >
      <div class="card-head">
        <p>
          <strong class="figure">{terminalsAt(cluster, node)}</strong>{' '}
          <span class="muted" title={KNOWN}>
            known terminals
          </span>
        </p>
        {may.changeCluster &&
          cluster.leader &&
          (drain && !drain.stopping ? <UndrainNode id={id} /> : <DrainNode id={id} leads={leads} />)}
      </div>
      <Facts
        of={{
          Roles: rolesOf(node),
          Version: node.release,
          API: api && <span class="mono">{api}</span>,
          MQTT: mqtt && <span class="mono">{mqtt}</span>,
          'Log index': node.member !== 'none' && logIndex(cluster, node, report),
          Certificate: firstEnd(report, false),
          CA: firstEnd(report, true),
          Disk: report?.disk && <Disk id={id} disk={report.disk} />,
        }}
      />
      {drain && (
        <div class="explanation">
          <DrainProgress drain={drain} />
          {drain.detail && (
            <p class="muted">
              <Words text={drain.detail} />
            </p>
          )}
        </div>
      )}
    </Card>
  );
}

/** Only the leader knows `matched`. Without a leader, each node that responds reports what it has applied. */
function logIndex({ leader }: ClusterStatus, { node, matched, applied }: NodeStatus, report?: NodeReport) {
  if (leader && matched !== '0') return count(matched);
  const own = applied !== '0' ? applied : report?.cluster?.nodes.find((other) => other.node.id === node.id)?.applied;
  return own ? `${count(own)} applied` : <span class="muted">Unknown</span>;
}

function firstEnd(report: NodeReport | undefined, ofAuthority: boolean) {
  const ends = report?.certificates
    .filter(({ isAuthority }) => isAuthority === ofAuthority)
    .map(({ untilS }) => Number(untilS) * SECOND);
  if (!ends?.length) return null;
  const end = Math.min(...ends);
  if (end - now() > 30 * DAY) return `Until ${day(end)}`;
  return (
    <Badge tone="bad">
      {end < now() ? 'Expired' : 'Expires'} <Time ms={end} />
    </Badge>
  );
}

function Disk({ id, disk }: { id: string; disk: NonNullable<NodeReport['disk']> }) {
  if (disk.error) return <Words text={disk.error} />;
  const [free, total] = [Number(disk.freeBytes), Number(disk.totalBytes)];
  return (
    <>
      {bytes(free)} free <span class="muted">of {bytes(total)}</span>
      <Meter
        label={`Disk of node ${id} in use`}
        value={total - free}
        max={total}
        tone={free < total / 10 ? 'warn' : 'busy'}
      />
    </>
  );
}
