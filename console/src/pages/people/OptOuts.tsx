import { listOptOuts, type OptOut } from '../../api/optOuts';
import { shortPage, type ReadPage } from '../../api/pages';
import { count } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Export } from '../../ui/Export';
import { Select } from '../../ui/Field';
import { TerminalLink, UserLink } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';
import { ChangeOptOut, RemoveOptOut } from './OptOutActions';

const PAGE = 25;

export function OptOuts() {
  const { app, may } = useSession();
  const { category = '' } = useRoute().query;
  const read: ReadPage<OptOut> = (after, signal) => listOptOuts({ app, category, after }, signal);
  const pages = usePages([category]);
  const list = usePoll((signal) => shortPage(read, PAGE, pages.cursor, signal), [category, pages.cursor], 10_000);
  const sizes = usePoll((signal) => listOptOuts({ app }, signal), [], 30_000).data?.categories;
  const lists = Object.entries({ ...(category && { [category]: '0' }), ...sizes }).sort();
  const show = (category: string) => setQuery({ category });

  const actions = (
    <>
      <Export name="opt-outs" columns={['kind', 'name', 'category']} from={read} />
      {may.changeTerminals &&
        [true, false].map((isOut) => (
          <ChangeOptOut
            key={isOut}
            isOut={isOut}
            category={category}
            categories={lists.map(([name]) => name)}
            onChanged={show}
          />
        ))}
    </>
  );
  return (
    <Page title="Opt-outs" lead="Users and terminals that want no pushes, or none of a category." actions={actions}>
      <div class="filters">
        <Select
          label="List"
          value={category}
          onValue={show}
          options={[
            ['', 'General: all pushes'],
            ...lists.map(([name, size]) => [name, sizes ? `${name} (${count(size)})` : name] as const),
          ]}
        />
      </div>
      <div class="card">
        <Loaded from={list}>
          {({ rows }) => (
            <Table
              label="Opt-outs"
              rows={rows}
              rowKey={({ kind, name }) => `${kind} ${name}`}
              empty={
                !category && lists.length
                  ? 'Nobody has opted out of all pushes. Choose a category to see its list.'
                  : 'Nobody is on this list.'
              }
              columns={[
                {
                  head: 'Name',
                  cell: ({ kind, name }) => (kind === 'alias' ? <UserLink alias={name} /> : <TerminalLink id={name} />),
                },
                { head: 'Kind', cell: ({ kind }) => (kind === 'alias' ? 'User' : 'Terminal') },
                may.changeTerminals && {
                  head: 'Actions',
                  class: 'actions',
                  cell: (entry) => <RemoveOptOut entry={entry} />,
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
