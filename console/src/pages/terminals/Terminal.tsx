import { answerOf, api } from '../../api/client';
import type { Terminal as TerminalRecord } from '../../api/types';
import { readWakes } from '../../api/wakes';
import { quote } from '../../lib/audience';
import { capitalised, dateTime, DAY, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { href, setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { addressInWords, pausesInWords } from '../../lib/wakes';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Segments } from '../../ui/Field';
import { Icon } from '../../ui/Icon';
import { UserLink } from '../../ui/marks';
import { Loaded, Notice } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { ExportPushes, PushList } from '../pushes/PushList';
import { Connection, Refusal } from './Connection';
import { EditTags } from './EditTags';
import { lastSeen, Presence, profileOf, Tags } from './parts';
import { Subscriptions } from './Subscriptions';
import {
  DeleteTerminal,
  Disconnect,
  IssueCredential,
  LogOutUser,
  RevokeCredentials,
  TestWake,
} from './TerminalActions';
import { Trace } from './Trace';

const VIEWS = [
  ['', 'Last 7 days'],
  ['pending', 'Pending'],
  ['delivered', 'Delivered'],
] as const;

export function Terminal({ id }: { id: string }) {
  const { app, may } = useSession();
  const { state = '' } = useRoute().query;
  const terminal = usePoll(
    (signal) =>
      answerOf(id, 'id', () => api.GET('/v1/terminals/{id}', { params: { path: { id }, query: { app } }, signal })),
    [],
    2000,
  );
  const { data } = terminal;
  const search = {
    filter: { terminal: id, state: state || undefined },
    withinMs: state === 'pending' ? undefined : 7 * DAY,
  };

  const actions = data && (
    <>
      {may.changeTerminals && (
        <>
          {data.online && <Disconnect id={id} />}
          <IssueCredential id={id} />
          {data.alias && <LogOutUser key={data.alias} id={id} alias={data.alias} />}
          <RevokeCredentials id={id} />
          <DeleteTerminal id={id} />
        </>
      )}
      {may.push && (
        <a class="button primary" href={href(['compose'], { to: `terminal:${quote(id)}` })}>
          <Icon name="send" />
          Push to this terminal
        </a>
      )}
    </>
  );

  return (
    <Page
      title={id}
      parent={['Terminals', 'terminals']}
      badge={data && <Presence online={data.online} />}
      actions={actions}
    >
      <Loaded from={terminal}>
        {(terminal) => (
          <div class="columns">
            <Profile terminal={terminal} />
            <Connection terminal={terminal} />
            <Refusal terminal={terminal} />
            <Subscriptions id={id} />
          </div>
        )}
      </Loaded>
      {/* A client that is not registered can be traced too. */}
      {may.changeTerminals && (data || terminal.error) && <Trace id={id} />}
      {data && (
        <Card
          title="Pushes for this terminal"
          aside={
            <>
              <ExportPushes {...search} look="small" />
              <Segments<string>
                label="Which pushes"
                options={VIEWS}
                value={state}
                onValue={(state) => setQuery({ state })}
              />
            </>
          }
        >
          <PushList
            {...search}
            size={15}
            empty={state === 'pending' ? 'No pushes are pending.' : 'No pushes in the last 7 days.'}
          />
        </Card>
      )}
    </Page>
  );
}

function Profile({ terminal }: { terminal: TerminalRecord }) {
  const { may } = useSession();
  const { id, wakeAddress } = terminal;
  const actions = (
    <>
      {may.administer && wakeAddress && <TestWake id={id} />}
      {may.changeTerminals && <EditTags terminal={terminal} />}
    </>
  );
  return (
    <Card title="Terminal" aside={actions}>
      <Facts
        of={{
          Connection: terminal.online ? `To node ${terminal.edge}` : 'None',
          'Last seen or registered': lastSeen(terminal),
          Session: terminal.session ? 'Persistent' : 'No persistent session',
          Pending: plural(terminal.owed, 'push', 'pushes'),
          User: terminal.alias && <UserLink alias={terminal.alias} />,
          ...profileOf(terminal),
          Tags: <Tags terminal={terminal} />,
          ...(wakeAddress && addressInWords(wakeAddress)),
          Owner: capitalised(visible(terminal.owner)),
          Registered: `${dateTime(terminal.registeredAtMs)}, as number ${terminal.no}`,
        }}
      />
      {wakeAddress && <Pauses service={wakeAddress.service} />}
    </Card>
  );
}

function Pauses({ service }: { service: string }) {
  const { app } = useSession();
  const { data } = usePoll((signal) => readWakes(app, signal), [], 5000);
  const pauses = pausesInWords(data?.services.find((account) => account.service === service));
  if (!pauses.length) return null;
  return <Notice tone="warn">Its push service has a pause after failures: {visible(pauses.join(' '))}</Notice>;
}
