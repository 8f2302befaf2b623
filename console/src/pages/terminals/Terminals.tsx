import type { ReadPage } from '../../api/pages';
import { dryRun } from '../../api/pushes';
import { terminalsByPrefix, terminalsOf } from '../../api/terminals';
import type { Terminal } from '../../api/types';
import { quote, withBareTags } from '../../lib/audience';
import { count, plural } from '../../lib/format';
import type { Query } from '../../lib/hash';
import { usePoll } from '../../lib/poll';
import { href, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { AudienceInput } from '../../ui/AudienceInput';
import { Export } from '../../ui/Export';
import { Field, Select } from '../../ui/Field';
import { Filters } from '../../ui/Filters';
import { Icon } from '../../ui/Icon';
import { TerminalLink, UserLink } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';
import { lastSeen, Presence, Tags, TERMINAL_COLUMNS } from './parts';

const NAMES = ['id', 'alias', 'audience', 'presence'] as const;
const PRESENCE = [
  ['', 'Any'],
  ['online', 'Online'],
  ['offline', 'Offline'],
] as const;
const PAGE = 25;

/** Empty where the search is by the beginning of the id alone, which no audience can say. */
function expressionOf({ id, alias, audience, presence }: Query): string {
  const text = withBareTags(audience?.trim() ?? '');
  if (!alias && !text && !presence) return '';
  const others = [id && `terminal:${quote(id)}`, alias && `alias:${quote(alias)}`, presence].filter(Boolean);
  return text && others.length ? [`(${text})`, ...others].join(' and ') : text || others.join(' and ');
}

export function Terminals() {
  const { app, may } = useSession();
  const { query } = useRoute();
  const { id = '' } = query;
  const expression = expressionOf(query);
  const pages = usePages([id, expression]);

  const read: ReadPage<Terminal> = async (after, signal, limit) => {
    const page = { app, after, limit };
    const { terminals, next } = await (expression
      ? terminalsOf(expression, page, signal)
      : terminalsByPrefix(id, page, signal));
    return { rows: terminals, next };
  };
  const list = usePoll((signal) => read(pages.cursor, signal, PAGE), [id, expression, pages.cursor], 5000);
  const total = usePoll(
    async (signal) =>
      id ? undefined : (await dryRun({ app, audience: { expression: expression || 'all' } }, signal)).audience,
    [id, expression],
    15_000,
  ).data;

  return (
    <Page
      title="Terminals"
      lead={
        total
          ? `${plural(total, 'terminal')} ${expression ? 'found' : 'registered'} in ${app}.`
          : `Registered in ${app}.`
      }
      actions={
        <>
          <Export name="terminals" columns={TERMINAL_COLUMNS} from={read} />
          {may.push && expression && (
            <a class="button" href={href(['compose'], { to: expression })}>
              <Icon name="send" />
              Push to these terminals
            </a>
          )}
        </>
      }
    >
      <Filters names={NAMES}>
        {({ typed, chosen }) => (
          <>
            <Field label="Id" placeholder={expression ? 'Exact id' : 'Begins with'} {...typed('id')} />
            <Field label="Alias" {...typed('alias')} />
            <AudienceInput label="Tags, or any audience" {...typed('audience')} />
            <Select label="Presence" options={PRESENCE} {...chosen('presence')} />
          </>
        )}
      </Filters>
      <div class="card">
        <Loaded from={list}>
          {({ rows }) => (
            <Table
              label="Terminals"
              rows={rows}
              rowKey={({ id }) => id}
              empty={id || expression ? 'No terminal matches this search.' : 'No terminal is registered yet.'}
              columns={[
                { head: 'Id', cell: ({ id }) => <TerminalLink id={id} /> },
                { head: 'Presence', cell: ({ online }) => <Presence online={online} /> },
                { head: 'Alias', class: 'wide', cell: ({ alias }) => alias && <UserLink alias={alias} /> },
                { head: 'Language', class: 'tight roomy', cell: ({ language }) => language },
                { head: 'Tags', class: 'wide', cell: (terminal) => <Tags terminal={terminal} most={4} /> },
                { head: 'Pending', class: 'number', cell: ({ owed }) => count(owed) },
                { head: 'Last seen or registered', class: 'number muted wide', cell: lastSeen },
              ]}
            />
          )}
        </Loaded>
        <Pager pages={pages} next={list.data?.next} />
      </div>
    </Page>
  );
}
