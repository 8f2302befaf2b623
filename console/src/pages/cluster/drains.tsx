import { api } from '../../api/client';
import type { ClusterStatus } from '../../api/types';
import type { Values } from '../../lib/form';
import { count, plural } from '../../lib/format';
import { Action } from '../../ui/Action';
import { Field } from '../../ui/Field';
import { Meter } from '../../ui/marks';

const Rate = () => (
  <Field
    label="Most terminals a second"
    name="rate"
    type="number"
    min={1}
    hint="Empty: as many as the other edges take."
  />
);
const rateOf = (values: Values) => ({ rate: Number(values.text('rate')) });

interface ProgressProps {
  label: string;
  /** Still to be moved. */
  terminals: string;
  terminalsAtStart: string;
}

export function Progress({ label, terminals, terminalsAtStart }: ProgressProps) {
  const all = Math.max(Number(terminalsAtStart), Number(terminals));
  const moved = all - Number(terminals);
  return (
    <div>
      {count(moved)} of {plural(all, 'terminal')} moved
      <Meter label={label} value={moved} max={all} />
    </div>
  );
}

export function DrainNode({ id, terminals, leads }: { id: string; terminals: string; leads: boolean }) {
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
        It turns unready{leads && ', hands the lead over'} and sends its{' '}
        <strong>{plural(terminals, 'terminal')}</strong> to the other edges. Their sessions go on.
      </p>
      <p class="muted">It takes no terminals until you undrain it, even after a restart.</p>
      <Rate />
    </Action>
  );
}

export function UndrainNode({ id }: { id: string }) {
  const run = () =>
    api.DELETE('/v1/cluster/drains/{id}', { params: { path: { id } } }).then(() => `Node ${id} takes terminals again.`);
  return (
    <Action
      label="Undrain"
      name={`Undrain node ${id}`}
      look="small"
      title={`Undrain node ${id}?`}
      confirm="Undrain"
      run={run}
    >
      <p>It turns ready and takes terminals again. Those that have left stay where they are until you rebalance.</p>
    </Action>
  );
}

export function Rebalance({ drains }: { drains: NonNullable<ClusterStatus['drains']> }) {
  if (drains.rebalance) {
    return (
      <Action
        key="stop"
        label="Stop rebalancing"
        title="Stop rebalancing?"
        confirm="Stop"
        run={() => api.DELETE('/v1/cluster/rebalance').then(() => 'The rebalance has ended.')}
      >
        <p>No more terminals are sent away. Those that have moved stay.</p>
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
        api.PUT('/v1/cluster/rebalance', { body: rateOf(values) }).then(() => 'The rebalance has begun.')
      }
    >
      <p>
        The fuller edges send <strong>{plural(drains.excess, 'terminal')}</strong> to the emptier ones. For each it is a
        reconnect.
      </p>
      <Rate />
    </Action>
  );
}
