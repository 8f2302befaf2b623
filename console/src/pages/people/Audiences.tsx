import { answer, api } from '../../api/client';
import { shortPage, type ReadPage } from '../../api/pages';
import { dryRun } from '../../api/pushes';
import type { DryRun, SavedAudience } from '../../api/types';
import { count } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Export } from '../../ui/Export';
import { Literal } from '../../ui/marks';
import { Loaded, Notice, Words } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';
import { RemoveAudience, SaveAudience } from './AudienceActions';

const PAGE = 15;

/** Counts one audience at a time. One that is no longer valid has the reason in place of its size. */
function useSizes(audiences: SavedAudience[]): Map<string, DryRun | Error> | undefined {
  const { app } = useSession();
  return usePoll(
    async (signal) => {
      const sizes = new Map<string, DryRun | Error>();
      for (const { name } of audiences)
        sizes.set(name, await dryRun({ app, audience: { saved: name } }, signal).catch((error: Error) => error));
      return sizes;
    },
    audiences,
    60_000,
  ).data;
}

export function Audiences() {
  const { app, may } = useSession();
  const read: ReadPage<SavedAudience> = async (after, signal) => {
    const { audiences, next } = await answer(api.GET('/v1/audiences', { params: { query: { app, after } }, signal }));
    return { rows: audiences, next };
  };
  const pages = usePages([]);
  const list = usePoll((signal) => shortPage(read, PAGE, pages.cursor, signal), [pages.cursor], 10_000);
  const sizes = useSizes(list.data?.rows ?? []);

  return (
    <Page
      title="Audiences"
      lead="Saved audiences are evaluated again for each push."
      actions={
        <>
          <Export name="audiences" columns={['name', 'expression']} from={read} />
          {may.changeTerminals && <SaveAudience />}
        </>
      }
    >
      <div class="card">
        <Loaded from={list}>
          {({ rows }) => (
            <Table
              label="Audiences"
              rows={rows.map((row) => ({ ...row, size: sizes?.get(row.name) }))}
              rowKey={({ name }) => name}
              empty="No audience is saved yet."
              columns={[
                {
                  head: 'Audience',
                  cell: ({ name, expression, size }) => (
                    <div class="summary">
                      <a class="id" href={href(['terminals'], { audience: `saved:${name}` })}>
                        {name}
                      </a>
                      <small>
                        <Literal text={expression} />
                      </small>
                      {(size instanceof Error ? [size.message] : size?.warnings)?.map((text) => (
                        <Notice key={text} tone="warn">
                          <Words text={text} />
                        </Notice>
                      ))}
                    </div>
                  ),
                },
                {
                  head: 'Terminals',
                  class: 'number',
                  cell: ({ size }) => (!size || size instanceof Error ? '–' : count(size.audience)),
                },
                (may.push || may.changeTerminals) && {
                  head: 'Actions',
                  class: 'actions',
                  cell: (audience) => <RowActions audience={audience} />,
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

function RowActions({ audience }: { audience: SavedAudience }) {
  const { may } = useSession();
  const { name } = audience;
  return (
    <div class="row end several">
      {may.push && (
        <a class="button small" aria-label={`Push to ${name}`} href={href(['compose'], { to: `saved:${name}` })}>
          Push
        </a>
      )}
      {may.changeTerminals && <SaveAudience audience={audience} />}
      {may.changeTerminals && <RemoveAudience name={name} />}
    </div>
  );
}
