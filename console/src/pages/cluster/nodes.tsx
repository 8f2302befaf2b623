import { answer, api } from '../../api/client';
import type { ClusterStatus, NodeStatus } from '../../api/types';
import { count, duration } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { Badge } from '../../ui/marks';

const SILENT_MS = 2000;

export const useCluster = () => usePoll((signal) => answer(api.GET('/v1/cluster', { signal })), [], 2000);

export const drainOf = (cluster: ClusterStatus, { node }: NodeStatus) =>
  cluster.drains?.nodes.find(({ id }) => id === node.id);

export const rolesOf = ({ member, node }: NodeStatus) =>
  [member !== 'none' && (member === 'voter' ? 'control' : member), node.mqtt && 'edge'].filter(Boolean).join(', ');

/** Only the leader knows them, and only of an edge that it hears. */
export const knownTerminals = (cluster: ClusterStatus, { node, edgeLinked, silentMs, terminals }: NodeStatus) =>
  cluster.leader && (edgeLinked || !node.mqtt) && Number(silentMs) < SILENT_MS ? terminals : '';

export function terminalsAt(cluster: ClusterStatus, node: NodeStatus) {
  const terminals = knownTerminals(cluster, node);
  return terminals ? count(terminals) : '–';
}

export const KNOWN = 'Known terminals are registered or have a replicated session.';

export function NodeState({ node, cluster }: { node: NodeStatus; cluster: ClusterStatus }) {
  const drain = drainOf(cluster, node);
  if (!cluster.leader) return <Badge tone="warn">Unknown</Badge>;
  if (Number(node.silentMs) >= SILENT_MS)
    return <Badge tone="bad">No response for {duration(Number(node.silentMs))}</Badge>;
  if (drain?.stopping) return <Badge tone="warn">Stopping</Badge>;
  if (drain)
    return drain.state === 'drained' ? <Badge tone="plain">Drained</Badge> : <Badge tone="warn">Draining</Badge>;
  if (node.node.mqtt && !node.edgeLinked) return <Badge tone="bad">Edge not linked</Badge>;
  if (node.tables === 'differ') return <Badge tone="bad">Replica diverged</Badge>;
  if (node.log && node.log !== 'full')
    return (
      <Badge tone="warn">
        Log {node.log === 'returning' ? 'catching up' : node.log === 'doubted' ? 'suspect' : node.log}
      </Badge>
    );
  return <Badge tone="good">Serving</Badge>;
}
