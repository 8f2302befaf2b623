import { answer, api } from '../../api/client';
import type { ReadPage } from '../../api/pages';
import type { ListedAlias } from '../../api/types';
import { count } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Export } from '../../ui/Export';
import { Field } from '../../ui/Field';
import { Filters } from '../../ui/Filters';
import { UserLink } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';

const PAGE = 25;

export function Users() {
  const { app } = useSession();
  const { prefix } = useRoute().query;
  const read: ReadPage<ListedAlias> = async (after, signal, limit) => {
    const { aliases, next } = await answer(
      api.GET('/v1/aliases', { params: { query: { app, prefix, after, limit, withRecords: true } }, signal }),
    );
    return { rows: aliases, next };
  };
  const pages = usePages([prefix]);
  const list = usePoll((signal) => read(pages.cursor, signal, PAGE), [prefix, pages.cursor], 10_000);

  return (
    <Page
      title="Users"
      lead="A user is an alias. The terminals that have it are the user's devices."
      actions={<Export name="users" columns={[['user', ({ alias }) => alias], 'devices']} from={read} />}
    >
      <Filters names={['prefix']}>
        {({ typed }) => <Field label="User" placeholder="Begins with" {...typed('prefix')} />}
      </Filters>
      <div class="card">
        <Loaded from={list}>
          {({ rows, next }) => (
            <Table
              label="Users"
              rows={rows}
              rowKey={({ alias }) => alias}
              empty={
                next
                  ? 'None found yet. The next page searches further.'
                  : prefix
                    ? 'No user matches this search.'
                    : 'No user is signed in on a terminal.'
              }
              columns={[
                { head: 'User', cell: ({ alias }) => <UserLink alias={alias} /> },
                { head: 'Devices', class: 'number', cell: ({ devices }) => count(devices) },
              ]}
            />
          )}
        </Loaded>
        <Pager pages={pages} next={list.data?.next} />
      </div>
    </Page>
  );
}
