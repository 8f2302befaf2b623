import { answer, api } from '../../api/client';
import { nonEmptyPage, type ReadPage } from '../../api/pages';
import type { ListedRetained } from '../../api/types';
import { excerpt, fromBase64 } from '../../lib/bytes';
import { csvTime } from '../../lib/csv';
import { bytes } from '../../lib/format';
import { propertiesInWords } from '../../lib/options';
import { usePoll } from '../../lib/poll';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Time } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';

const PAGE = 12;
const PAYLOAD_CHARS_MAX = 65_536;

export function Retained({ filter }: { filter: string }) {
  const { app, may } = useSession();
  const pages = usePages(['retained', filter]);
  const read: ReadPage<ListedRetained> = async (after, signal, limit) => {
    const { messages, next } = await answer(
      api.GET('/v1/retained', { params: { query: { app, filter, after, limit } }, signal }),
    );
    return { rows: messages, next };
  };
  const list = usePoll((signal) => nonEmptyPage(read, PAGE, pages.cursor, signal), [filter, pages.cursor], 5000);

  return (
    <Card
      title="Retained messages"
      aside={
        <Export
          name="retained"
          look="small"
          from={read}
          columns={[
            'topic',
            'qos',
            'size',
            ['expires_at', (row) => csvTime(row.expiresAtMs)],
            ['text', (row) => row.preview],
          ]}
        />
      }
    >
      <Loaded from={list}>
        {({ rows, next }) => (
          <>
            <Table
              label="Retained messages"
              rows={rows}
              rowKey={({ topic }) => topic}
              empty={next ? 'Nothing was found so far. Next continues the search.' : 'No retained message was found.'}
              columns={[
                {
                  head: 'Topic',
                  cell: ({ topic, preview }) => (
                    <div class="summary">
                      <a class="id mono" href={href(['topics'], { topic })}>
                        {visible(topic)}
                      </a>
                      {preview && topic !== filter && <small>{visible(preview)}</small>}
                    </div>
                  ),
                },
                { head: 'QoS', class: 'number wide', cell: ({ qos }) => qos },
                { head: 'Size', class: 'number', cell: ({ size }) => bytes(size) },
                {
                  head: 'Expires',
                  class: 'number muted',
                  cell: ({ expiresAtMs }) => (expiresAtMs === '0' ? 'Never' : <Time ms={expiresAtMs} />),
                },
              ]}
            />
            {rows[0]?.topic === filter &&
              (may.seePayloads ? <Payload topic={filter} /> : <small>Payloads need the scope push.</small>)}
          </>
        )}
      </Loaded>
      <Pager pages={pages} next={list.data?.next} />
    </Card>
  );
}

function Payload({ topic }: { topic: string }) {
  const { app } = useSession();
  const params = { query: { app, filter: topic, payloads: true } };
  const page = usePoll((signal) => answer(api.GET('/v1/retained', { params, signal })), [topic], 5000);
  return (
    <Loaded from={page}>
      {({ messages: [message] }) =>
        message && (
          <>
            <pre tabIndex={0}>{visible(excerpt(fromBase64(message.payload), PAYLOAD_CHARS_MAX))}</pre>
            <small>{visible(propertiesInWords(message.properties)) || 'No properties'}</small>
          </>
        )
      }
    </Loaded>
  );
}
