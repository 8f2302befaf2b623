import { useLayoutEffect } from 'preact/hooks';
import { excerpt } from '../../lib/bytes';
import { bytes, clock } from '../../lib/format';
import type { Message } from '../../lib/mqtt/packets';
import { now } from '../../lib/now';
import { permitsNoListener } from '../../lib/policy';
import { useSession } from '../../lib/session';
import { useTail } from '../../lib/tail';
import { visible } from '../../lib/text';
import { Card } from '../../ui/Card';
import { Badge, Literal } from '../../ui/marks';
import { Page } from '../../ui/Page';
import { TailBox } from '../../ui/Tail';
import { Connect } from './Connect';
import { Publish, Subscribe } from './forms';
import { useClient } from './useClient';

const PAYLOAD_CHARS_MAX = 2000;

interface Row extends Omit<Message, 'payload'> {
  atMs: number;
  direction: 'Received' | 'Sent';
  text: string;
  size: number;
}

const directionOf = ({ direction }: Row) => <Badge tone={direction === 'Sent' ? 'busy' : 'good'}>{direction}</Badge>;

const messageOf = (row: Row) => (
  <div class="lines">
    <div class="row">
      <span class="narrow">{directionOf(row)}</span>
      <strong>{visible(row.topic)}</strong>
      <small>
        QoS {row.qos} · {bytes(row.size)}
        {row.retain && ' · retained'}
      </small>
    </div>
    <Literal text={row.text} />
  </div>
);

/** After any other page, only a new document may open a WebSocket. */
export function Client() {
  const mustReload = permitsNoListener();
  useLayoutEffect(() => {
    if (mustReload) location.reload();
  }, [mustReload]);
  return mustReload ? null : <LiveClient />;
}

function LiveClient() {
  const { app } = useSession();
  const tail = useTail<Row>();
  const record =
    (direction: Row['direction']) =>
    ({ payload, ...message }: Message) =>
      tail.add({ ...message, direction, atMs: now(), text: excerpt(payload, PAYLOAD_CHARS_MAX), size: payload.length });
  const { live, error, connect, disconnect } = useClient(app, record('Received'));

  return (
    <Page
      title="Live client"
      badge={
        <span aria-live="polite">
          <Badge tone={live ? 'good' : 'plain'}>{live ? 'Connected' : 'Not connected'}</Badge>
        </span>
      }
      lead={
        live
          ? `As ${visible(live.clientId)}, at ${live.url}.`
          : `Subscribe and publish in ${app}, with MQTT 5 over WebSocket.`
      }
      actions={live && <button onClick={disconnect}>Disconnect</button>}
    >
      {/* The form stays mounted, so that it keeps its values for the next connection. */}
      <div hidden={!!live}>
        <Card title="Connection">
          <Connect connect={connect} error={error} />
        </Card>
      </div>
      {live && (
        <div class="columns">
          <Subscribe connection={live.connection} />
          <Publish connection={live.connection} onSent={record('Sent')} />
        </div>
      )}
      <Card title="Messages">
        <TailBox
          label="Messages"
          tail={tail}
          empty="Nothing has been received or sent yet."
          columns={[
            { head: 'Time', class: 'tight muted', cell: ({ atMs }) => clock(atMs) },
            { head: 'Direction', class: 'tight wide', cell: directionOf },
            { head: 'Message', cell: messageOf },
          ]}
        />
      </Card>
    </Page>
  );
}
