import { useState } from 'preact/hooks';
import { answer, api } from '../../api/client';
import type { Status } from '../../api/types';
import { pair } from '../../lib/audience';
import { count } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Badge, Chip } from '../../ui/marks';
import { Loaded, Words } from '../../ui/Notice';
import { StateBar } from '../../ui/StateBar';
import { Table } from '../../ui/Table';

const FIRST = 6;

export function Breakdown({ status: { push, pending } }: { status: Status }) {
  const { app } = useSession();
  const [all, setAll] = useState(false);
  const breakdown = usePoll(
    (signal) => answer(api.GET('/v1/pushes/{push}/breakdown', { params: { path: { push }, query: { app } }, signal })),
    [],
    pending === '0' ? 60_000 : 5000,
  );
  const total = breakdown.data?.tags.length ?? 0;

  return (
    <Card
      title="Not reached, by tag"
      aside={
        <>
          {total > FIRST && (
            <button class="small" onClick={() => setAll(!all)}>
              {all ? 'Fewer tags' : `All ${total} tags`}
            </button>
          )}
          {breakdown.data && total > 0 && (
            <Export
              name="tags"
              look="small"
              columns={['key', 'value', 'audience', 'lacking', 'standsOut', 'states']}
              from={breakdown.data.tags}
            />
          )}
        </>
      }
    >
      <Loaded from={breakdown}>
        {({ words, tags }) => (
          <>
            <p class="finding">
              <Words text={words} />
            </p>
            <Table
              label="States by tag"
              rows={all ? tags : tags.slice(0, FIRST)}
              rowKey={({ key, value }) => pair(key, value)}
              empty="The terminals of this push have no tags in common."
              columns={[
                {
                  head: 'Tag',
                  cell: ({ key, value, standsOut }) => (
                    <span class="row">
                      <Chip
                        name={key}
                        value={value}
                        to={href(['terminals'], { audience: `tag:${pair(key, value)}` })}
                      />
                      {standsOut && <Badge tone="warn">Stands out</Badge>}
                    </span>
                  ),
                },
                { head: 'States', class: 'bar', cell: ({ states }) => <StateBar counts={states} /> },
                {
                  head: 'Not reached',
                  class: 'number',
                  cell: ({ lacking, audience }) => (
                    <>
                      {count(lacking)} <span class="muted">of {count(audience)}</span>
                    </>
                  ),
                },
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
