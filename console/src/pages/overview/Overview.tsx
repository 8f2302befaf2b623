import { HOUR, MINUTE } from '../../lib/format';
import { href, setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Segments } from '../../ui/Field';
import { Page } from '../../ui/Page';
import { PushList } from '../pushes/PushList';
import { AppFigures } from './AppFigures';
import { Nodes } from './Nodes';
import { Traffic } from './Traffic';

const SPANS = new Map([
  ['15m', 15 * MINUTE],
  ['1h', HOUR],
  ['6h', 6 * HOUR],
]);

export function Overview() {
  const { app, may } = useSession();
  const { query } = useRoute();
  const span = query.span && SPANS.has(query.span) ? query.span : '15m';

  const latest = (
    <Card title={`Latest pushes of ${app}`} aside={<a href={href(['pushes'])}>All pushes</a>}>
      <PushList filter={{}} size={may.seeCluster ? 4 : 10} brief empty="Nothing has been pushed yet." />
    </Card>
  );

  if (!may.seeCluster)
    return (
      <Page title="Overview" lead={`The app ${app}, live.`}>
        <AppFigures />
        {latest}
      </Page>
    );
  return (
    <Page
      title="Overview"
      lead="All apps on all nodes, live."
      actions={
        <Segments
          label="Time shown"
          value={span}
          options={[...SPANS.keys()].map((key) => [key, key])}
          onValue={(span) => setQuery({ span })}
        />
      }
    >
      <Traffic spanMs={SPANS.get(span)!} />
      <div class="columns">
        {latest}
        <Nodes />
      </div>
    </Page>
  );
}
