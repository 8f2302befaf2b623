import type { ComponentChildren } from 'preact';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Failure } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { SpanChoice } from '../charts/history';
import { UrgentFindings } from '../cluster/Findings';
import { useCluster } from '../cluster/nodes';
import { PushList } from '../pushes/PushList';
import { AppFigures } from './AppFigures';
import { Nodes } from './Nodes';
import { Traffic } from './Traffic';

export function Overview() {
  const { app, may } = useSession();
  const latest = (
    <Card title={`Latest pushes of ${app}`} aside={<a href={href(['pushes'])}>All pushes</a>}>
      <PushList filter={{}} size={may.seeCluster ? 4 : 10} brief empty="Nothing has been pushed yet." />
    </Card>
  );

  if (!may.seeCluster)
    return (
      <Page title="Overview" lead={`Live figures for the app ${app}.`}>
        <AppFigures />
        {latest}
      </Page>
    );
  return <OfCluster latest={latest} />;
}

const NO_LEADER = new Error(
  'The cluster has no leader, according to the node that serves the console. Without a leader, no push is accepted.',
);

function OfCluster({ latest }: { latest: ComponentChildren }) {
  const cluster = useCluster();
  return (
    <Page title="Overview" lead="Live figures for all apps on all nodes." actions={<SpanChoice />}>
      {cluster.data && !cluster.data.leader && <Failure error={NO_LEADER} />}
      <UrgentFindings />
      <Traffic />
      <div class="columns">
        {latest}
        <Nodes from={cluster} />
      </div>
    </Page>
  );
}
