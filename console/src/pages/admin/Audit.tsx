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
import { Field, Segments } from '../../ui/Field';
import { Filters } from '../../ui/Filters';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';

const PAGE = 25;
/** How many calls a search makes to fill one page. Each call examines 1,000 records. */
const SEARCH_CALLS_MAX = 20;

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
  const { only = '', search = '' } = useRoute().query;
  const pages = usePages([only, search]);
  const read: ReadPage<AuditRecord> = async (after, signal, limit) => {
    const query = { app: only && app, search: search || undefined, newestFirst: true, after, limit };
    const { records, next } = await answer(api.GET('/v1/audit', { params: { query }, signal }));
    return { rows: records, next: unlessZero(next) };
  };
  const list = usePoll(
    async (signal) => {
      // The limit counts the records of other apps too, and those that do not match.
      const limit = only || search || !may.seeCluster ? 1000 : PAGE;
      let { rows, next } = await read(pages.cursor, signal, limit);
      for (let calls = 1; search && next && rows.length < PAGE && calls < SEARCH_CALLS_MAX; calls++) {
        const more = await read(next, signal, limit);
        rows = [...rows, ...more.rows];
        next = more.next;
      }
      return firstPage(rows, next, PAGE, ({ no }) => no);
    },
    [only, search, pages.cursor],
    search ? 60_000 : 5000,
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
      <Filters names={['search']}>
        {({ typed }) => <Field label="Words" placeholder="Name, action, id or address" {...typed('search')} />}
      </Filters>
      <div class="card">
        <Loaded from={list}>
          {({ rows, next }) => (
            <Table
              label="Audit log"
              rows={rows}
              rowKey={({ no }) => no}
              empty={next ? 'None found yet. The next page searches further.' : 'No records match.'}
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
