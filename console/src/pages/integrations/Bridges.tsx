import type { BridgeStatus } from '../../api/types';
import { capitalised, count, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { visible } from '../../lib/text';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Badge, Literal, Literals, Time } from '../../ui/marks';
import { Empty, Loaded, Notice, Words } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { AddBridge, EditBridge, readBridges, RemoveBridge } from './BridgeActions';

/** The API stops counting waiting messages here. */
const WAITING_MAX = 10_000;

export function Bridges() {
  const polled = usePoll(readBridges, [], 2000);
  return (
    <Page title="Bridges" lead="Connections to other MQTT brokers, in all apps." actions={<AddBridge />}>
      <Loaded from={polled}>
        {({ bridges }) =>
          bridges.length ? (
            <div class="columns">
              {bridges.map((status) => (
                <Bridge key={status.bridge.name} status={status} />
              ))}
            </div>
          ) : (
            <div class="card">
              <Empty>There are no bridges.</Empty>
            </div>
          )
        }
      </Loaded>
    </Page>
  );
}

function Bridge({ status }: { status: BridgeStatus }) {
  const { bridge, connected, trouble, edge, waiting, losses } = status;
  return (
    <Card
      title={bridge.name}
      aside={<Badge tone={connected ? 'good' : 'bad'}>{connected ? 'Connected' : 'Not connected'}</Badge>}
    >
      {trouble && (
        <Notice tone="bad">
          <Words text={trouble} />
        </Notice>
      )}
      <Facts
        of={{
          Broker: <Literal text={bridge.url} />,
          Protocol: `MQTT ${bridge.protocol || 5}`,
          'Client id': visible(bridge.clientId),
          'User name': visible(bridge.user),
          App: bridge.app,
          'Topics in': <Literals texts={bridge.inward} />,
          'Topics out': <Literals texts={bridge.outward} />,
          'Runs on': edge === '0' ? 'No edge' : `Node ${edge}`,
          'Since started':
            connected &&
            `${count(status.passedInward)} in, ${count(status.passedOutward)} out, ${count(status.refused)} refused`,
          Waiting: `${plural(waiting, 'message')}${Number(waiting) >= WAITING_MAX ? ' or more' : ''}`,
        }}
      />
      {losses.map((loss) => (
        <Notice key={loss.kind} tone="warn">
          {capitalised(loss.what)}: <strong>{count(loss.count)}</strong>, last <Time ms={loss.lastAtMs} />.{' '}
          <Words text={`${loss.advice}.`} />
        </Notice>
      ))}
      <div class="row end foot">
        <RemoveBridge status={status} />
        <EditBridge bridge={bridge} />
      </div>
    </Card>
  );
}
