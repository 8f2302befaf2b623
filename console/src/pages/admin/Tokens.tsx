import { answer, api } from '../../api/client';
import type { ReadPage } from '../../api/pages';
import type { Token } from '../../api/types';
import { csvTime, snakeCase, type CsvColumn } from '../../lib/csv';
import { SECOND } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Export } from '../../ui/Export';
import { Badge, Time } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';
import { IssueToken, RevokeToken } from './TokenActions';

const read: ReadPage<Token> = async (after, signal, limit) => {
  const { tokens, next } = await answer(api.GET('/v1/tokens', { params: { query: { after, limit } }, signal }));
  return { rows: tokens, next };
};

const TIMES = (['issued', 'expires', 'lastUsed'] as const).map((name): CsvColumn<Token> => [
  snakeCase(name),
  (token) => csvTime(Number(token[name]) * SECOND),
]);
const COLUMNS: CsvColumn<Token>[] = ['id', 'name', 'app', 'scopes', 'key', ...TIMES, 'revoked', 'issuedBy'];

export function Tokens() {
  const { caller } = useSession();
  const pages = usePages([]);
  const list = usePoll((signal) => read(pages.cursor, signal, 25), [pages.cursor], 10_000);

  return (
    <Page
      title="Tokens"
      lead="Tokens give access to the API and to this console."
      actions={
        <>
          <Export name="tokens" columns={COLUMNS} from={read} />
          <IssueToken />
        </>
      }
    >
      <div class="card">
        <Loaded from={list}>
          {({ rows }) => (
            <Table
              label="Tokens"
              rows={rows}
              rowKey={({ id }) => id}
              empty="No tokens on this page."
              columns={[
                { head: 'Name', cell: ({ name }) => <strong>{name}</strong> },
                { head: 'Id', class: 'wide muted', cell: ({ id }) => <span class="mono">{id}</span> },
                { head: 'App', cell: ({ app }) => app || <span class="muted">All apps</span> },
                { head: 'Scopes', cell: ({ scopes }) => scopes.join(', ') },
                {
                  head: 'Last used',
                  class: 'wide muted',
                  cell: ({ lastUsed }) => (lastUsed === '0' ? 'Never' : <Time ms={Number(lastUsed) * SECOND} />),
                },
                { head: 'Expires', class: 'wide muted', cell: ({ expires }) => <Time ms={Number(expires) * SECOND} /> },
                {
                  head: 'Actions',
                  class: 'actions',
                  cell: ({ id, name, revoked }) =>
                    revoked ? (
                      <Badge tone="bad">Revoked</Badge>
                    ) : id === caller.tokenId ? (
                      <Badge tone="busy">Yours</Badge>
                    ) : (
                      <RevokeToken id={id} name={name} />
                    ),
                },
              ]}
            />
          )}
        </Loaded>
        <Pager pages={pages} next={list.data?.next} />
      </div>
    </Page>
  );
}
