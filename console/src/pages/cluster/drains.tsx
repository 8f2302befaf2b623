import { api } from '../../api/client';
import type { ClusterStatus } from '../../api/types';
import type { Values } from '../../lib/form';
import { count, plural } from '../../lib/format';
import { Action } from '../../ui/Action';
import { Field } from '../../ui/Field';
import { Badge, Meter } from '../../ui/marks';

const Rate = () => (
  <Field
    label="Maximum terminals per second"
    name="rate"
    type="number"
    min={1}
    hint="Leave empty to move them as fast as the other edges accept them."
  />
);
const rateOf = (values: Values) => ({ rate: Number(values.text('rate')) });

type Drains = NonNullable<ClusterStatus['drains']>;

export function DrainProgress({ drain }: { drain: Drains['nodes'][number] }) {
  // The leader cannot count the terminals of an edge that has no link.
  if (drain.state === 'waiting' && drain.terminals === '0') return null;
  // A leader of 0.2.0 counts neither, which leaves all of them unknown.
  const [reconnected, absent] = [Number(drain.reconnected ?? 0), Number(drain.notReconnected ?? 0)];
  const gone = Math.max(Number(drain.terminalsAtStart) - Number(drain.terminals), reconnected + absent);
  const [all, unknown] = [gone + Number(drain.terminals), gone - reconnected - absent];
  if (!all) return <p>No terminals had to be disconnected.</p>;
  return (
    <>
      <div>
        {count(gone)} of {plural(all, 'terminal')} disconnected
        <Meter label={`Drain of node ${drain.id}`} value={gone} max={all} />
      </div>
      <div class="row">
        {reconnected > 0 && <Badge tone="good">{count(reconnected)} reconnected elsewhere</Badge>}
        {absent > 0 && <Badge tone="warn">{count(absent)} not reconnected</Badge>}
        {unknown > 0 && <span class="muted">Whether {count(unknown)} reconnected is unknown.</span>}
      </div>
    </>
  );
}

export function RebalanceProgress({ terminals, terminalsAtStart }: NonNullable<Drains['rebalance']>) {
  const all = Math.max(Number(terminalsAtStart), Number(terminals));
  return (
    <div>
      {count(terminals)} of {plural(all, 'terminal')} still to be redirected
      <Meter label="Rebalance" value={all - Number(terminals)} max={all} />
    </div>
  );
}

export function DrainNode({ id, leads }: { id: string; leads: boolean }) {
  const run = (values: Values) =>
    api
      .PUT('/v1/cluster/drains/{id}', { params: { path: { id } }, body: rateOf(values) })
      .then(() => `Node ${id} is being drained.`);
  return (
    <Action
      label="Drain"
      name={`Drain node ${id}`}
      look="small"
      title={`Drain node ${id}?`}
      confirm="Drain"
      danger
      run={run}
    >
      <p>
        The node will stop being ready{leads && ', transfer the leadership'} and redirect all its terminals to the other
        edges. Their sessions are kept. A terminal that ignores the redirect and knows no other address stays offline.
      </p>
      <p class="muted">The node accepts no terminals until you undrain it, even after a restart.</p>
      <Rate />
    </Action>
  );
}

export function UndrainNode({ id }: { id: string }) {
  const run = () =>
    api
      .DELETE('/v1/cluster/drains/{id}', { params: { path: { id } } })
      .then(() => `Node ${id} accepts terminals again.`);
  return (
    <Action
      label="Undrain"
      name={`Undrain node ${id}`}
      look="small"
      title={`Undrain node ${id}?`}
      confirm="Undrain"
      run={run}
    >
      <p>
        The node will become ready and accept terminals again. Terminals that have moved stay on their new edges until
        you rebalance.
      </p>
    </Action>
  );
}

export function Rebalance({ drains }: { drains: Drains }) {
  if (drains.rebalance) {
    return (
      <Action
        key="stop"
        label="Stop rebalancing"
        title="Stop rebalancing?"
        confirm="Stop"
        run={() => api.DELETE('/v1/cluster/rebalance').then(() => 'Rebalancing was stopped.')}
      >
        <p>No more terminals will be redirected. Terminals that have moved stay on their new edges.</p>
      </Action>
    );
  }
  if (drains.excess === '0') return null;
  return (
    <Action
      key="start"
      label="Rebalance"
      title="Rebalance the edges?"
      confirm="Rebalance"
      run={(values) =>
        api.PUT('/v1/cluster/rebalance', { body: rateOf(values) }).then(() => 'Rebalancing has started.')
      }
    >
      <p>
        The fuller edges will redirect <strong>{plural(drains.excess, 'terminal')}</strong> to the emptier ones. Each of
        these terminals has to reconnect.
      </p>
      <Rate />
    </Action>
  );
}
