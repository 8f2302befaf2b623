import { answer, api } from '../../api/client';
import type { PasswordUser } from '../../api/types';
import { linesOf, type Values } from '../../lib/form';
import { plural } from '../../lib/format';
import { hashPassword } from '../../lib/password';
import { usePoll } from '../../lib/poll';
import { justBefore } from '../../lib/prefix';
import { useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { Action } from '../../ui/Action';
import { Card } from '../../ui/Card';
import { Check, CodeArea, Field } from '../../ui/Field';
import { Filters } from '../../ui/Filters';
import { Badge } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Pager, usePages } from '../../ui/Pager';
import { Table } from '../../ui/Table';

const PAGE = 10;

async function usersByPrefix(app: string, prefix: string, after = justBefore(prefix), signal?: AbortSignal) {
  const page = await answer(api.GET('/v1/users', { params: { query: { app, after, limit: PAGE } }, signal }));
  const users = page.users.filter(({ name }) => name.startsWith(prefix));
  return { users, next: users.length === page.users.length ? page.next : '' };
}

const readUser = async (app: string, name: string) =>
  (await usersByPrefix(app, name)).users.find((user) => user.name === name);

const rightsOf = ({ isSuperuser, rules }: PasswordUser) =>
  isSuperuser ? (
    <Badge tone="warn">Superuser</Badge>
  ) : rules.length ? (
    plural(rules.length, 'own rule')
  ) : (
    "The app's rules"
  );

export function PasswordUsers() {
  const { app } = useSession();
  const { user = '' } = useRoute().query;
  const pages = usePages([user]);
  const list = usePoll((signal) => usersByPrefix(app, user, pages.cursor, signal), [user, pages.cursor], 5000);
  return (
    <Card title={`Password users of ${app}`} aside={<SaveUser />}>
      <Filters names={['user']}>{({ typed }) => <Field label="Name begins with" {...typed('user')} />}</Filters>
      <Loaded from={list}>
        {({ users }) => (
          <Table
            label="Password users"
            rows={users}
            rowKey={({ name }) => name}
            empty="No password user was found."
            columns={[
              { head: 'Name', cell: ({ name }) => visible(name) },
              { head: 'Permissions', class: 'tight', cell: rightsOf },
              {
                head: 'Actions',
                class: 'actions',
                cell: (user) => (
                  <div class="row end several">
                    <SaveUser old={user} />
                    <RemoveUser name={user.name} />
                  </div>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      <Pager pages={pages} next={list.data?.next} />
    </Card>
  );
}

function SaveUser({ old }: { old?: PasswordUser }) {
  const { app } = useSession();
  async function run({ text, exact }: Values, headers: HeadersInit) {
    const [name, password, isSuperuser] = [old?.name ?? text('name'), exact('password'), !!text('superuser')];
    if (!old && (await readUser(app, name)))
      throw new Error('A user of this name exists already. Edit that user instead.');
    if (!password && isSuperuser !== old?.isSuperuser)
      throw new Error('Enter a password to change whether this is a superuser.');
    const user = {
      name,
      rules: linesOf(text('rules')),
      ...(password && { hash: await hashPassword(password), isSuperuser }),
    };
    const { hasStep } = await answer(
      api.POST('/v1/users', { headers, body: { app, users: [user], rulesOnly: !password } }),
    );
    return hasStep ? `${name} was saved.` : `${name} was saved, but cannot log in until ${app} has a password step.`;
  }
  return (
    <Action
      label={old ? 'Edit' : 'New user'}
      name={old && `Edit user ${old.name}`}
      look="small"
      title={old ? `Password user ${old.name}` : 'New password user'}
      confirm="Save"
      replaces={old && { shown: old, read: () => readUser(app, old.name) }}
      run={run}
    >
      {old ? <p>A change disconnects the user's terminals.</p> : <Field label="Name" name="name" required />}
      <Field
        label="Password"
        name="password"
        type="password"
        required={!old}
        hint={old && 'Leave empty to keep the password.'}
      />
      <CodeArea
        label="Own ACL rules"
        name="rules"
        rows={3}
        defaultValue={old?.rules.join('\n')}
        hint="One per line. They are checked before the app's rules."
      />
      <Check label="Superuser" name="superuser" defaultChecked={old?.isSuperuser} hint="No ACL rules apply." />
    </Action>
  );
}

function RemoveUser({ name }: { name: string }) {
  const { app } = useSession();
  const run = () => api.POST('/v1/users:remove', { body: { app, names: [name] } }).then(() => `${name} was removed.`);
  return (
    <Action
      label="Remove"
      name={`Remove user ${name}`}
      look="small"
      title={`Remove ${name}?`}
      confirm="Remove"
      danger
      run={run}
    >
      <p>The user's terminals will be disconnected.</p>
    </Action>
  );
}
