import { api } from '../../api/client';
import { STREAM, useStream } from '../../api/stream';
import type { TraceEvent } from '../../api/types';
import { clock, plural } from '../../lib/format';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { useTail } from '../../lib/tail';
import { visible } from '../../lib/text';
import { Badge } from '../../ui/marks';
import { StreamCard } from '../../ui/Tail';

const TROUBLE = ['refused', 'malformed', 'dropped', 'not-written', 'not-following', 'lost'];

const timeOf = ({ atUs }: TraceEvent) => `${clock(atUs.slice(0, -3))}.${atUs.slice(-6, -3)}`;
const kindOf = ({ kind }: TraceEvent) => <Badge tone={TROUBLE.includes(kind) ? 'bad' : 'plain'}>{kind}</Badge>;

const detailOf = (event: TraceEvent) => (
  <>
    <div class="narrow">
      {kindOf(event)} <small>node {event.node}</small>
    </div>
    {event.push !== '0' && (
      <>
        <a class="id underlined" href={href(['pushes', event.push])}>
          Push {event.push}
        </a>{' '}
      </>
    )}
    {event.kind === 'following' && <span class="muted">this node's events are shown from here on </span>}
    {event.lost === '0' ? visible(event.detail) : `${plural(event.lost, 'event')} could not be shown.`}
  </>
);

export function Trace({ id }: { id: string }) {
  const { app } = useSession();
  const tail = useTail<TraceEvent>();
  const stream = useStream<{ events: TraceEvent[] }>(
    (signal) => api.GET('/v1/trace', { ...STREAM, params: { query: { app, terminal: id } }, signal }),
    ({ events }) => events.forEach(tail.add),
  );
  return (
    <StreamCard
      label="Live trace"
      stream={stream}
      tail={tail}
      empty="Shows this terminal's logins, packets and deliveries on all nodes, without passwords or payloads."
      columns={[
        { head: 'Time', class: 'tight muted', cell: timeOf },
        { head: 'Node', class: 'number wide', cell: ({ node }) => node },
        { head: 'Event', class: 'tight wide', cell: kindOf },
        { head: 'Detail', cell: detailOf },
      ]}
    />
  );
}
