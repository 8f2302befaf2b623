import type { Terminal } from '../../api/types';
import { capitalised, dateTime } from '../../lib/format';
import { codeInWords } from '../../lib/mqtt/codes';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Literal, Time } from '../../ui/marks';
import { Empty } from '../../ui/Notice';
import { Readmit } from './TerminalActions';

const LISTENERS: Record<string, string> = {
  tcp: 'plain TCP',
  tls: 'TLS',
  ws: 'plain WebSocket',
  wss: 'WebSocket with TLS',
};

const ENDINGS: Record<string, string> = {
  disconnect: 'The terminal sent DISCONNECT',
  'connection-lost': 'The connection ended without DISCONNECT',
  'keep-alive': 'The terminal was silent for too long',
  'taken-over': 'Another connection used the same id',
  refused: 'The terminal violated the protocol, a limit or an ACL rule',
  'too-slow': 'The terminal stopped reading',
  kicked: 'An administrator disconnected the terminal',
  'sent-away': 'The edge was draining, rebalancing or stopping',
  unavailable: 'The edge reached no control node',
  'edge-lost': 'The edge failed or was cut off',
};

const inWords = (reason: string) => capitalised(reason.replaceAll('-', ' '));
const moment = (ms: string) =>
  ms !== '0' && (
    <>
      {dateTime(ms)}{' '}
      <small>
        <Time ms={ms} />
      </small>
    </>
  );

const originOf = ({
  address,
  protocol,
  listener,
  edge,
}: Record<'address' | 'protocol' | 'listener' | 'edge', string>) => ({
  Address: address && <Literal text={address} />,
  Protocol: protocol && `MQTT ${protocol} over ${LISTENERS[listener] ?? listener}`,
  Edge: `Node ${edge}`,
});

export function Connection({ terminal: { online, edge, lastConnection: last } }: { terminal: Terminal }) {
  // The record is written a moment after the connection begins, so it may still describe the previous one.
  const isCurrent = online && last?.endedAtMs === '0' && last.edge === edge;
  return (
    <Card title={isCurrent || !last ? 'Connection' : 'Last connection'}>
      {last ? (
        <Facts
          of={{
            ...originOf(last),
            Connected: moment(last.connectedAtMs) || 'Unknown',
            Ended: !isCurrent && (moment(last.endedAtMs) || 'Unknown'),
            Cause: ENDINGS[last.endReason] ?? inWords(last.endReason),
            'MQTT code': last.endCode > 0 && capitalised(codeInWords(last.endCode)),
          }}
        />
      ) : (
        <Empty>No connection is recorded.</Empty>
      )}
    </Card>
  );
}

export function Refusal({ terminal: { id, online, lastRefusal: last } }: { terminal: Terminal }) {
  const { may } = useSession();
  const isLockedOut = !online && (last?.reason === 'revoked' || last?.reason === 'deleted');
  return (
    <Card title="Last refusal" aside={may.changeTerminals && isLockedOut && <Readmit id={id} />}>
      {last ? (
        <Facts
          of={{
            Cause: <strong>{inWords(last.reason)}</strong>,
            'MQTT code': capitalised(codeInWords(last.code)),
            Refused: moment(last.atMs),
            ...originOf(last),
            Client: last.proven
              ? 'Had a genuine credential of this terminal'
              : 'Only claimed this id, and may be anyone',
          }}
        />
      ) : (
        <Empty>No refused CONNECT is recorded.</Empty>
      )}
    </Card>
  );
}
