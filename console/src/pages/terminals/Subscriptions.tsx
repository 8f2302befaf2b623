import { answer, api } from '../../api/client';
import { shortPage } from '../../api/pages';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Literal } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';

const PAGE = 8;

export function Subscriptions({ id }: { id: string }) {
  const { app } = useSession();
  const pages = usePages([]);
  const read = async (after: string | undefined, signal: AbortSignal) => {
    const params = { path: { id }, query: { app, after } };
    const { subscriptions, next } = await answer(api.GET('/v1/terminals/{id}/subscriptions', { params, signal }));
    return { rows: subscriptions, next };
  };
  const list = usePoll((signal) => shortPage(read, PAGE, pages.cursor, signal), [pages.cursor], 5000);

  return (
    <Card
      title="Subscriptions"
      aside={<Export name="subscriptions" look="small" columns={['filter', 'qos']} from={read} />}
    >
      <Loaded from={list}>
        {({ rows }) => (
          <Table
            label="Subscriptions"
            rows={rows}
            rowKey={({ filter }) => filter}
            empty="No subscriptions. Pushes by id, alias or tag do not need one."
            columns={[
              { head: 'Filter', cell: ({ filter }) => <Literal text={filter} /> },
              { head: 'QoS', class: 'number', cell: ({ qos }) => qos },
            ]}
          />
        )}
      </Loaded>
      <Pager pages={pages} next={list.data?.next} />
    </Card>
  );
}
