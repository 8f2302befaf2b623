import { origin } from './cluster';
import { bar, button, expect, field, logIn, refresh, test, visit } from './fixtures';
import { pagesOf } from './pages';

test('a wrong token is refused, and a revoked one leads back to the login', async ({ page, fleet, refusals }) => {
  refusals.push(/^401 /);
  await page.goto(origin);
  await field(page, 'API token').fill('wrong');
  await button(page, 'Log in').click();
  await expect(page.getByRole('alert')).toBeVisible();

  const { token, id } = await fleet.token('leaver', 'push');
  await logIn(page, 'compose', token);
  await page.reload();
  await expect(button(page, 'Log out')).toBeVisible();
  await field(page, 'Topic').fill('unfinished');
  await fleet.post('/v1/tokens:revoke', { id });
  await refresh(page);
  await expect(field(page, 'API token')).toBeVisible();
  await expect(page.getByRole('alert')).toContainText(/revoked/i);
  expect(await page.evaluate(() => JSON.stringify({ ...sessionStorage, ...localStorage }))).not.toContain(token);

  await logIn(page, 'compose?to=all');
  await expect(field(page, 'Topic')).toHaveValue('unfinished');
});

const LOOKING = ['Overview', 'Pushes', 'Campaigns', 'Users', 'Terminals', 'Audiences', 'Opt-outs'];

for (const { scope, app, sections, actions } of [
  { scope: 'read', app: '', sections: [...LOOKING, 'Cluster', 'Charts', 'Apps'], actions: [] },
  { scope: 'read', app: 'default', sections: [...LOOKING, 'Apps'], actions: [] },
  ...['push', 'send'].map((scope) => ({
    scope,
    app: 'default',
    sections: [...LOOKING.toSpliced(3, 0, 'Compose'), 'Apps'],
    actions: [
      'New push',
      'Remind',
      ...(scope === 'push' ? ['Duplicate'] : []),
      'Recall',
      'Recall all',
      'Push to this user',
      'Push to these terminals',
      'Push to this terminal',
      'Push',
    ],
  })),
  {
    scope: 'terminals',
    app: '',
    sections: [...LOOKING, 'Cluster', 'Charts', 'Apps'],
    actions: [
      'Opt out',
      'Opt in',
      'Erase',
      'Disconnect',
      'Issue credential',
      'Log out user',
      'Revoke',
      'Delete',
      'Edit tags',
      'New audience',
      'Edit',
      'Remove',
    ],
  },
]) {
  // A page that asked for what the token does not allow would fail the test by its 403.
  test(`the scope ${scope} in ${app || 'all apps'} is offered what it allows, and nothing else`, async ({
    page,
    fleet,
  }) => {
    const push = await fleet.push('all', 'looked-at', { labels: { for: 'all' } });
    await logIn(page, `pushes/${push}`, (await fleet.token('guest', scope, app)).token);
    await expect(bar(page, '30 delivered, 30 pending')).toBeVisible();
    const broker = [
      'Topics',
      ...(scope === 'terminals' ? ['Live client'] : []),
      'ACL rules',
      'Events',
      'Wake services',
    ];
    await expect(page.getByRole('navigation').getByRole('link')).toHaveText([...sections, ...broker]);

    const pages = pagesOf(push);
    const offered = new Set<string>();
    for (const [path, heading] of [...pages.app, ...(app ? [] : pages.cluster)]) {
      await visit(page, path, heading);
      const found = page.getByRole('main').locator('[aria-haspopup=dialog], a[href^="#/compose"]');
      for (const text of await found.allTextContents()) offered.add(text);
    }
    expect([...offered]).toEqual(actions);

    await visit(page, 'tokens', 'Tokens');
    await expect(page.getByText('Your token does not give access to this page.')).toBeVisible();
  });
}

test('the administrator of one app sees nothing of the cluster', async ({ page, fleet }) => {
  await fleet.post('/v1/apps', { name: 'tenant' });
  await logIn(page, '?app=default', (await fleet.token('landlord', 'admin', 'tenant')).token);
  await expect(field(page, 'App')).toHaveValue('tenant');
  await expect(page.getByRole('navigation')).not.toContainText('Cluster');
  await expect(page.getByText('Nothing has been pushed yet.')).toBeVisible();

  for (const [path, heading] of [
    ['logins', 'Logins'],
    ['client', 'Live client'],
    ['wakes', 'Wake services'],
    ['tokens', 'Tokens'],
    ['webhooks', 'Webhooks'],
    ['audit', 'Audit log'],
    ['apps', 'Apps'],
  ] as const)
    await visit(page, path, heading);
  await expect(page.locator('[aria-haspopup=dialog]')).toHaveCount(0);
});
