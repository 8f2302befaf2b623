import type { ComponentChildren } from 'preact';
import { USERS_LEVEL } from '../../lib/levels';
import { href, setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Segments } from '../../ui/Field';
import { Failure } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { SpanChoice } from '../charts/history';
import { UrgentFindings } from '../cluster/Findings';
import { useCluster } from '../cluster/nodes';
import { PushList } from '../pushes/PushList';
import { AppFigures } from './AppFigures';
import { Nodes } from './Nodes';
import { SenderFigures } from './SenderFigures';
import { Traffic } from './Traffic';

const VIEWS = [
  ['app', 'This app'],
  ['cluster', 'Cluster'],
] as const;

export function Overview() {
  const { app, caller, may } = useSession();
  const { query } = useRoute();
  const usual = may.push && !may.administer ? 'app' : 'cluster';
  const view = may.seeCluster ? (VIEWS.find(([name]) => name === query.view)?.[0] ?? usual) : 'app';
  const cluster = view === 'cluster';
  const latest = (
    <Card title={`Latest pushes of ${app}`} aside={<a href={href(['pushes'])}>All pushes</a>}>
      <PushList filter={{}} size={cluster ? 4 : 10} brief empty="Nothing has been pushed yet." />
    </Card>
  );

  return (
    <Page
      title="Overview"
      lead={cluster ? 'Live figures for all apps on all nodes.' : `Figures for the app ${app}.`}
      actions={
        <>
          {cluster && <SpanChoice />}
          {may.seeCluster && (
            <Segments label="Figures of" options={VIEWS} value={view} onValue={(view) => setQuery({ view })} />
          )}
        </>
      }
    >
      {cluster ? (
        <OfCluster latest={latest} />
      ) : (
        <>
          {caller.level >= USERS_LEVEL ? <SenderFigures /> : <AppFigures />}
          {latest}
        </>
      )}
    </Page>
  );
}

const NO_LEADER = new Error(
  'The cluster has no leader, according to the node that serves the console. Without a leader, no push is accepted.',
);

function OfCluster({ latest }: { latest: ComponentChildren }) {
  const cluster = useCluster();
  return (
    <>
      {cluster.data && !cluster.data.leader && <Failure error={NO_LEADER} />}
      <UrgentFindings />
      <Traffic />
      <div class="columns">
        {latest}
        <Nodes from={cluster} />
      </div>
    </>
  );
}
