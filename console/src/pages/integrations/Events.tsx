import { answer, api } from '../../api/client';
import { STREAM, useStream } from '../../api/stream';
import type { StreamedEvent } from '../../api/types';
import { excerpt, fromBase64 } from '../../lib/bytes';
import { linesOf, type Values } from '../../lib/form';
import { clock } from '../../lib/format';
import { now } from '../../lib/now';
import { usePoll } from '../../lib/poll';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { useTail } from '../../lib/tail';
import { visible } from '../../lib/text';
import { Action } from '../../ui/Action';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Check, CodeArea } from '../../ui/Field';
import { Badge, Literals, TerminalLink } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { StreamCard } from '../../ui/Tail';

const readChoice = (app: string, signal?: AbortSignal) =>
  answer(api.GET('/v1/events/choice', { params: { query: { app } }, signal }));

export function Events() {
  const { app, may } = useSession();
  const choice = usePoll((signal) => readChoice(app, signal), [], 5000);
  return (
    <Page
      title="Events"
      lead={`What back-ends learn about the terminals of ${app}, by stream or webhook.`}
      actions={
        may.administer &&
        choice.data && (
          <>
            <a class="button" href={href(['webhooks'])}>
              Webhook
            </a>
            <Choose choice={choice.data} />
          </>
        )
      }
    >
      <Card title="Recorded events">
        <Loaded from={choice}>
          {({ connections, topics }) => (
            <Facts
              of={{
                Connections: connections ? 'Every connect and disconnect' : <span class="muted">None</span>,
                Topics: <Literals texts={topics} />,
              }}
            />
          )}
        </Loaded>
      </Card>
      {may.seePayloads && <LiveEvents />}
    </Page>
  );
}

function Choose({ choice }: { choice: Awaited<ReturnType<typeof readChoice>> }) {
  const { app, connections, topics } = choice;
  async function run({ text }: Values, headers: HeadersInit) {
    await api.PUT('/v1/events/choice', {
      headers,
      body: { app, connections: !!text('connections'), topics: linesOf(text('topics')) },
    });
    return 'The choice of events was saved.';
  }
  return (
    <Action
      label="Choose events"
      look="primary"
      title={`Events of ${app}`}
      confirm="Save"
      replaces={{ shown: choice, read: () => readChoice(app) }}
      run={run}
    >
      <Check label="Record connects and disconnects" name="connections" defaultChecked={connections} />
      <CodeArea
        label="Record messages on these topics"
        name="topics"
        rows={5}
        defaultValue={topics.join('\n')}
        hint="One filter per line. Every token with the scope read can read these messages through the API."
      />
    </Action>
  );
}

type Row = Record<'atMs' | 'kind' | 'terminal' | 'detail', string>;

function rowOf({ atMs, kind, terminal, ...event }: StreamedEvent): Row {
  const details: Record<string, string> = {
    connected: `From ${event.address} to node ${event.edge}, MQTT ${event.protocol}`,
    disconnected: event.reason,
    published: `${event.topic}: ${excerpt(fromBase64(event.payload), 300)}`,
    'address-removed': event.service,
  };
  return { atMs, kind, terminal, detail: details[kind] ?? '' };
}

function LiveEvents() {
  const { app } = useSession();
  const tail = useTail<Row>();
  const stream = useStream<{ events: StreamedEvent[]; missed: boolean }>(
    (signal) => api.GET('/v1/events', { ...STREAM, params: { query: { app, fromNow: true } }, signal }),
    ({ events, missed }) => {
      if (missed) tail.add({ atMs: String(now()), kind: 'gap', terminal: '', detail: 'Some events were lost.' });
      events.map(rowOf).forEach(tail.add);
    },
  );
  const terminalOf = ({ terminal }: Row) => terminal && <TerminalLink id={terminal} />;
  const kindOf = ({ kind }: Row) => <Badge tone="plain">{kind}</Badge>;
  return (
    <StreamCard
      label="Live events"
      stream={stream}
      tail={tail}
      empty="Shows the recorded events as they occur. Back-ends still receive all of them."
      columns={[
        { head: 'Time', class: 'tight muted', cell: ({ atMs }) => clock(atMs) },
        { head: 'Event', class: 'tight wide', cell: kindOf },
        { head: 'Terminal', class: 'wide', cell: terminalOf },
        {
          head: 'Detail',
          cell: (row) => (
            <>
              <div class="narrow">
                {kindOf(row)} {terminalOf(row)}
              </div>
              {visible(row.detail)}
            </>
          ),
        },
      ]}
    />
  );
}
