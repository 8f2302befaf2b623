import type { ReadPage } from '../../api/pages';
import { terminalsOf } from '../../api/terminals';
import type { Terminal } from '../../api/types';
import { quote } from '../../lib/audience';
import { plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Facts } from '../../ui/Facts';
import { Icon } from '../../ui/Icon';
import { Empty, Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Presence, profileOf, Tags, TERMINAL_COLUMNS } from '../terminals/parts';
import { ChangeOptOut } from './OptOutActions';

const PAGE = 12;

export function User({ alias }: { alias: string }) {
  const { app, may } = useSession();
  const expression = `alias:${quote(alias)}`;
  const read: ReadPage<Terminal> = async (after, signal, limit) => {
    const { terminals, next } = await terminalsOf(expression, { app, after, limit }, signal);
    return { rows: terminals, next };
  };
  const pages = usePages([]);
  const list = usePoll((signal) => read(pages.cursor, signal, PAGE), [pages.cursor], 5000);

  const actions = (
    <>
      <Export name="devices" columns={TERMINAL_COLUMNS} from={read} />
      {may.changeTerminals && <ChangeOptOut isOut name={alias} />}
      {may.changeTerminals && <ChangeOptOut isOut={false} name={alias} />}
      {may.push && (
        <a class="button primary" href={href(['compose'], { to: expression })}>
          <Icon name="send" />
          Push to this user
        </a>
      )}
    </>
  );
  return (
    <Page
      title={alias}
      parent={['Users', 'users']}
      lead="The devices on which this user is signed in."
      actions={actions}
    >
      <Loaded from={list}>
        {({ rows }) =>
          rows.length ? (
            <div class="nodes">
              {rows.map((terminal) => (
                <Device key={terminal.id} terminal={terminal} />
              ))}
            </div>
          ) : (
            <Empty>This user has no device. A push with “Wait for a device” reaches their next one.</Empty>
          )
        }
      </Loaded>
      <Pager pages={pages} next={list.data?.next} />
    </Page>
  );
}

const Device = ({ terminal }: { terminal: Terminal }) => (
  <Card title={visible(terminal.id)} aside={<Presence online={terminal.online} />}>
    <Facts
      of={{
        ...profileOf(terminal),
        Pending: plural(terminal.owed, 'push', 'pushes'),
        Tags: <Tags terminal={terminal} most={6} />,
      }}
    />
    <a class="id foot" href={href(['terminals', terminal.id])}>
      Pushes and details
    </a>
  </Card>
);
