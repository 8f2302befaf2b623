import { answer, api } from '../../api/client';
import { firstPage, unlessZero, type ReadPage } from '../../api/pages';
import type { AuditRecord } from '../../api/types';
import { csvTime, type CsvColumn } from '../../lib/csv';
import { dateTime } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { Export } from '../../ui/Export';
import { Segments } from '../../ui/Field';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';

const PAGE = 25;

const COLUMNS: CsvColumn<AuditRecord>[] = [
  'no',
  ['at', ({ atMs }) => csvTime(atMs)],
  'actor',
  'tokenId',
  'certificate',
  'from',
  'via',
  'action',
  'app',
  'what',
];

export function Audit() {
  const { app, may } = useSession();
  const { only = '' } = useRoute().query;
  const pages = usePages([only]);
  const read: ReadPage<AuditRecord> = async (after, signal, limit) => {
    const query = { app: only && app, newestFirst: true, after, limit };
    const { records, next } = await answer(api.GET('/v1/audit', { params: { query }, signal }));
    return { rows: records, next: unlessZero(next) };
  };
  const list = usePoll(
    async (signal) => {
      // The limit counts the records of other apps too.
      const limit = only || !may.seeCluster ? 1000 : PAGE;
      const { rows, next } = await read(pages.cursor, signal, limit);
      return firstPage(rows, next, PAGE, ({ no }) => no);
    },
    [only, pages.cursor],
    5000,
  );

  return (
    <Page
      title="Audit log"
      lead="Who changed what, when and from where. Newest first."
      actions={
        <>
          {may.seeCluster && (
            <Segments
              label="Records to show"
              value={only}
              options={[
                ['', 'Everything'],
                ['app', `Only ${app}`],
              ]}
              onValue={(only) => setQuery({ only })}
            />
          )}
          <Export name="audit records" columns={COLUMNS} from={read} />
        </>
      }
    >
      <div class="card">
        <Loaded from={list}>
          {({ rows }) => (
            <Table
              label="Audit log"
              rows={rows}
              rowKey={({ no }) => no}
              empty="No records on this page."
              columns={[
                { head: 'When', class: 'muted when', cell: ({ atMs }) => dateTime(atMs) },
                {
                  head: 'Who',
                  class: 'tight',
                  cell: ({ actor, tokenId, certificate }) => <strong title={tokenId || certificate}>{actor}</strong>,
                },
                {
                  head: 'What',
                  cell: ({ action, what }) => (
                    <>
                      <code>{action}</code> {visible(what)}
                    </>
                  ),
                },
                { head: 'App', class: 'tight wide', cell: ({ app }) => app || <span class="muted">Cluster</span> },
                { head: 'From', class: 'tight wide muted', cell: ({ from }) => <span class="mono">{from}</span> },
              ]}
            />
          )}
        </Loaded>
        <Pager pages={pages} next={list.data?.next} />
      </div>
    </Page>
  );
}
