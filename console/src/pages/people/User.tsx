import type { ReadPage } from '../../api/pages';
import { terminalsOf } from '../../api/terminals';
import type { Terminal } from '../../api/types';
import { readUser } from '../../api/users';
import { quote } from '../../lib/audience';
import { USERS_LEVEL } from '../../lib/levels';
import { usePoll } from '../../lib/poll';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Icon } from '../../ui/Icon';
import { Empty, Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { ExportPushes, PushList } from '../pushes/PushList';
import { TERMINAL_COLUMNS } from '../terminals/parts';
import { Device } from './Device';
import { ChangeOptOut } from './OptOutActions';
import { EraseUser, ExportUser } from './UserActions';
import { UserRecord } from './UserRecord';

const PAGE = 12;

export function User({ alias }: { alias: string }) {
  const { app, caller, may } = useSession();
  const hasRecords = caller.level >= USERS_LEVEL;
  const record = usePoll(async (signal) => (hasRecords ? readUser(app, alias, signal) : null), [hasRecords], 5000);
  const filter = { user: alias };

  const actions = (
    <>
      {may.changeTerminals && (
        <>
          <ChangeOptOut isOut name={alias} />
          <ChangeOptOut isOut={false} name={alias} />
          {/* The record proves that no proxy turns this name into another user's. */}
          {record.data && may.seePayloads && <ExportUser user={alias} />}
          {record.data && <EraseUser user={alias} devices={record.data.devices} />}
        </>
      )}
      {may.push && (
        <a class="button primary" href={href(['compose'], { to: `${hasRecords ? 'user' : 'alias'}:${quote(alias)}` })}>
          <Icon name="send" />
          Push to this user
        </a>
      )}
    </>
  );
  return (
    <Page title={alias} parent={['Users', 'users']} actions={actions}>
      <Loaded from={record}>{(record) => record && <UserRecord record={record} />}</Loaded>
      <Devices alias={alias} />
      {hasRecords && (
        <Card title="History" aside={<ExportPushes filter={filter} look="small" />}>
          <PushList filter={filter} size={15} empty="No stored push was for this user." />
        </Card>
      )}
    </Page>
  );
}

function Devices({ alias }: { alias: string }) {
  const { app } = useSession();
  const read: ReadPage<Terminal> = async (after, signal, limit) => {
    const { terminals, next } = await terminalsOf(`alias:${quote(alias)}`, { app, after, limit }, signal);
    return { rows: terminals, next };
  };
  const pages = usePages([]);
  const list = usePoll((signal) => read(pages.cursor, signal, PAGE), [pages.cursor], 5000);

  return (
    <>
      <div class="card-head">
        <h2>Devices</h2>
        <div class="row">
          <Export name="devices" look="small" columns={TERMINAL_COLUMNS} from={read} />
        </div>
      </div>
      <Loaded from={list}>
        {({ rows }) =>
          rows.length ? (
            <div class="nodes">
              {rows.map((terminal) => (
                <Device key={terminal.id} terminal={terminal} />
              ))}
            </div>
          ) : (
            <div class="card">
              <Empty>This user has no device. A push with “Wait for a device” reaches their next one.</Empty>
            </div>
          )
        }
      </Loaded>
      <Pager pages={pages} next={list.data?.next} />
    </>
  );
}
