import { answer, api } from '../../api/client';
import { firstPage, type ReadPage } from '../../api/pages';
import type { App } from '../../api/types';
import { bytes, count, type Numeric } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Export } from '../../ui/Export';
import { Meter } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';
import { CreateApp, DeleteApp, EditQuotas, EditWhenFull } from './AppActions';

const PAGE = 25;

const read: ReadPage<App> = async (after, signal, size = 200) => {
  const { apps } = await answer(api.GET('/v1/apps', { params: { query: { after, limit: size + 1 } }, signal }));
  return firstPage(apps, '', size, ({ name }) => name);
};

export function Apps() {
  const { may } = useSession();
  const pages = usePages([]);
  const list = usePoll((signal) => read(pages.cursor, signal, PAGE), [pages.cursor], 5000);

  return (
    <Page
      title="Apps"
      lead="An app is a tenant with its own terminals, pushes and quotas."
      actions={
        <>
          <Export
            name="apps"
            columns={['id', 'name', 'terminals', 'connections', 'storedBytes', 'quotas']}
            from={read}
          />
          {may.changeCluster && <CreateApp />}
        </>
      }
    >
      <div class="card">
        <Loaded from={list}>
          {({ rows }) => (
            <Table
              label="Apps"
              rows={rows}
              rowKey={({ name }) => name}
              empty="There are no apps."
              columns={[
                {
                  head: 'App',
                  cell: ({ name }) => (
                    <a class="id" href={href(['pushes'], { app: name })}>
                      {name}
                    </a>
                  ),
                },
                { head: 'Registered', cell: (app) => <Usage app={app} of="terminals" as={count} /> },
                { head: 'Connections', class: 'wide', cell: (app) => <Usage app={app} of="connections" as={count} /> },
                { head: 'Stored', class: 'wide', cell: (app) => <Usage app={app} of="storedBytes" as={bytes} /> },
                {
                  head: 'Pushes per second',
                  class: 'wide',
                  cell: ({ quotas }) =>
                    Number(quotas.pushesPerS) ? (
                      `At most ${count(quotas.pushesPerS)}`
                    ) : (
                      <span class="muted">No limit</span>
                    ),
                },
                {
                  head: 'When full',
                  class: 'roomy',
                  cell: ({ whenFull }) => (whenFull === 'WHEN_FULL_WAIT' ? 'Wait' : 'Drop'),
                },
                { head: 'Time zone', class: 'roomy', cell: ({ defaultTimeZone }) => defaultTimeZone },
                {
                  head: 'Quiet hours',
                  class: 'roomy',
                  cell: ({ quietHours }) => quietHours || <span class="muted">None</span>,
                },
                may.changeCluster && {
                  head: 'Actions',
                  class: 'actions',
                  cell: (app) => (
                    <div class="row end">
                      {app.name !== 'default' && <DeleteApp app={app} />}
                      <EditQuotas app={app} />
                      <EditWhenFull app={app} />
                    </div>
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

interface UsageProps {
  app: App;
  of: 'terminals' | 'connections' | 'storedBytes';
  as: (n: Numeric) => string;
}

function Usage({ app, of, as }: UsageProps) {
  const [used, quota] = [Number(app[of]), Number(app.quotas[of] ?? 0)];
  if (!quota) return <>{as(used)}</>;
  return (
    <div class="usage">
      {as(used)} <span class="muted">of {as(quota)}</span>
      <Meter
        label={`Quota of ${app.name} in use`}
        value={used}
        max={quota}
        tone={used >= 0.9 * quota ? 'warn' : 'busy'}
      />
    </div>
  );
}
