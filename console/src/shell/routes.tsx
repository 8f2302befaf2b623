import type { ComponentType } from 'preact';
import { useSession, type Session } from '../lib/session';
import { Logins } from '../pages/access/Logins';
import { Rules } from '../pages/access/Rules';
import { Apps } from '../pages/admin/Apps';
import { Audit } from '../pages/admin/Audit';
import { Tokens } from '../pages/admin/Tokens';
import { Webhooks } from '../pages/admin/Webhooks';
import { Charts } from '../pages/charts/Charts';
import { Client } from '../pages/client/Client';
import { Cluster } from '../pages/cluster/Cluster';
import { Compose } from '../pages/compose/Compose';
import { Bridges } from '../pages/integrations/Bridges';
import { Events } from '../pages/integrations/Events';
import { Wakes } from '../pages/integrations/Wakes';
import { Overview } from '../pages/overview/Overview';
import { Audiences } from '../pages/people/Audiences';
import { OptOuts } from '../pages/people/OptOuts';
import { User } from '../pages/people/User';
import { Users } from '../pages/people/Users';
import { Campaign } from '../pages/pushes/Campaign';
import { Campaigns } from '../pages/pushes/Campaigns';
import { Push } from '../pages/pushes/Push';
import { Pushes } from '../pages/pushes/Pushes';
import { Terminal } from '../pages/terminals/Terminal';
import { Terminals } from '../pages/terminals/Terminals';
import { Topics } from '../pages/topics/Topics';
import type { IconName } from '../ui/Icon';
import { Empty } from '../ui/Notice';
import { Page } from '../ui/Page';

export interface Section {
  path: string;
  title: string;
  icon: IconName;
  needs?: keyof Session['may'];
  page: ComponentType;
}

const WORK: Section[] = [
  { path: '', title: 'Overview', icon: 'pulse', page: Overview },
  { path: 'pushes', title: 'Pushes', icon: 'bars', page: Pushes },
  { path: 'campaigns', title: 'Campaigns', icon: 'flag', page: Campaigns },
  { path: 'compose', title: 'Compose', icon: 'send', needs: 'push', page: Compose },
];

const PEOPLE: Section[] = [
  { path: 'users', title: 'Users', icon: 'person', page: Users },
  { path: 'terminals', title: 'Terminals', icon: 'device', page: Terminals },
  { path: 'audiences', title: 'Audiences', icon: 'filter', page: Audiences },
  { path: 'opt-outs', title: 'Opt-outs', icon: 'barred', page: OptOuts },
];

const OPERATION: Section[] = [
  { path: 'cluster', title: 'Cluster', icon: 'servers', needs: 'seeCluster', page: Cluster },
  { path: 'charts', title: 'Charts', icon: 'chart', needs: 'seeCluster', page: Charts },
  { path: 'apps', title: 'Apps', icon: 'grid', page: Apps },
  { path: 'tokens', title: 'Tokens', icon: 'key', needs: 'administer', page: Tokens },
  { path: 'audit', title: 'Audit log', icon: 'clock', needs: 'administer', page: Audit },
];

const MQTT: Section[] = [
  { path: 'topics', title: 'Topics', icon: 'hash', page: Topics },
  { path: 'client', title: 'Live client', icon: 'prompt', needs: 'changeTerminals', page: Client },
  { path: 'logins', title: 'Logins', icon: 'lock', needs: 'administer', page: Logins },
  { path: 'rules', title: 'ACL rules', icon: 'shield', page: Rules },
];

const INTEGRATIONS: Section[] = [
  { path: 'webhooks', title: 'Webhooks', icon: 'outward', needs: 'administer', page: Webhooks },
  { path: 'events', title: 'Events', icon: 'bolt', page: Events },
  { path: 'bridges', title: 'Bridges', icon: 'exchange', needs: 'changeCluster', page: Bridges },
  { path: 'wakes', title: 'Wake services', icon: 'bell', page: Wakes },
];

export const GROUPS: [heading: string, sections: Section[]][] = [
  ['', WORK],
  ['Recipients', PEOPLE],
  ['Operation', OPERATION],
  ['MQTT', MQTT],
  ['Integrations', INTEGRATIONS],
];

export function CurrentPage({ path: [first = '', id] }: { path: string[] }) {
  const { may } = useSession();
  if (id && first === 'pushes') return <Push id={id} />;
  if (id && first === 'campaigns') return <Campaign label={id} />;
  if (id && first === 'terminals') return <Terminal id={id} />;
  if (id && first === 'users') return <User alias={id} />;

  const section = GROUPS.flatMap(([, sections]) => sections).find(({ path }) => path === first);
  if (!section)
    return (
      <Page title="Not found">
        <Empty>The console has no such page.</Empty>
      </Page>
    );
  if (section.needs && !may[section.needs])
    return (
      <Page title={section.title}>
        <Empty>Your token does not give access to this page.</Empty>
      </Page>
    );
  return <section.page />;
}
