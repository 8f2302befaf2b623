import { answer, api } from '../../api/client';
import { nonEmptyPage } from '../../api/pages';
import type { ListedSubscriber } from '../../api/types';
import { nodesInWords } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Literal, TerminalLink } from '../../ui/marks';
import { Loaded, Notice } from '../../ui/Notice';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';

const PAGE = 15;

export function Subscribers({ topic }: { topic: string }) {
  const { app } = useSession();
  const pages = usePages(['subscribers', topic]);
  const read = async (after: string | undefined, signal: AbortSignal, limit?: number) => {
    const { subscribers, ...page } = await answer(
      api.GET('/v1/subscribers', { params: { query: { app, topic, after, limit } }, signal }),
    );
    return { rows: subscribers, ...page };
  };
  const list = usePoll((signal) => nonEmptyPage(read, PAGE, pages.cursor, signal), [topic, pages.cursor], 5000);
  const unlisted = list.data?.unlistedEdges ?? [];

  return (
    <Card
      title="Subscriptions"
      aside={
        <Export<ListedSubscriber>
          name="subscriptions"
          look="small"
          from={read}
          columns={['filter', 'terminal', 'qos', 'registered']}
        />
      }
    >
      <Loaded from={list}>
        {({ rows, next }) => (
          <Table
            label="Subscriptions"
            rows={rows}
            rowKey={({ filter, terminal }) => JSON.stringify([filter, terminal])}
            empty={next ? 'Nothing was found so far. Next continues the search.' : 'No stored subscription was found.'}
            columns={[
              { head: 'Filter', cell: ({ filter }) => <Literal text={filter} /> },
              {
                head: 'Client',
                cell: ({ terminal, registered }) => (registered ? <TerminalLink id={terminal} /> : visible(terminal)),
              },
              { head: 'QoS', class: 'number', cell: ({ qos }) => qos },
            ]}
          />
        )}
      </Loaded>
      <Pager pages={pages} next={list.data?.next} />
      {unlisted.length > 0 && (
        <Notice tone="busy">This topic has further QoS 0 subscribers on {nodesInWords(unlisted)}.</Notice>
      )}
      <small>
        QoS 0 subscriptions without a persistent session are not listed. A search for one topic names the nodes that
        have any.
      </small>
    </Card>
  );
}
