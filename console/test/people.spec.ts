import { readFile } from 'node:fs/promises';
import type { Page } from '@playwright/test';
import { MARKUP } from './cluster';
import { bar, button, card, confirm, expect, expectAccessible, field, link, logIn, title, visit } from './fixtures';
import { test } from './shop';

/** Makes the console believe that the cluster is still being upgraded. */
const pretendLevel8 = (page: Page) =>
  page.route('**/v1/caller', async (route) =>
    route.fulfill({ json: { ...(await (await route.fetch()).json()), level: 8 } }),
  );

test("a sender's overview counts users, reachable devices, sends and opens", async ({ page, fleet, shop }) => {
  const push = await shop.push('Sale');
  await logIn(page, `pushes/${push}?app=${shop.app}`, (await fleet.token('sender', 'push')).token);
  await expect(bar(page, '4 delivered, 1 pending')).toBeVisible();
  await shop.open('phone-1', push);
  await expect(page.getByRole('button', { name: 'Opened 1 25% open rate' })).toBeVisible();

  await link(page, 'Overview').click();
  await expect(card(page, 'Users').locator('.figure')).toHaveText('4');
  await expect(card(page, 'Devices').locator('.figure')).toHaveText('5');
  await expect(card(page, 'Reachable devices')).toContainText('4 80%');
  await expect(page.getByRole('row', { name: 'MQTT' }).getByRole('cell').last()).toHaveText('4');
  await field(page, '7 days').check();
  await expect(field(page, 'Totals of the period')).toHaveText('Pushes 1Sends 4Opens 1');
  await page.getByRole('radio', { name: 'Cluster' }).check();
  await expect(card(page, 'Nodes')).toBeVisible();
});

test('below level 9, the pages ask for nothing that needs it', async ({ page, shop }) => {
  const asked: string[] = [];
  page.on('request', (request) => asked.push(request.url()));
  await pretendLevel8(page);
  await logIn(page, '', await shop.token());
  await expect(card(page, 'Registered terminals')).toContainText('5');
  await visit(page, 'users/user-1', 'user-1');
  await expect(card(page, 'phone-1')).toBeVisible();
  await expect(button(page, 'Erase')).toBeHidden();
  await link(page, 'Push to this user').click();
  await expect(field(page, 'Audience')).toHaveValue('alias:user-1');
  await expect(page.getByLabel('Fill from tags')).toBeHidden();
  expect(asked.filter((url) => /v1\/overview|v1\/aliases\/|[?&]user=/.test(url))).toEqual([]);
  await page.unrouteAll({ behavior: 'wait' });
});

test("a user's page shows the record and history, exports every page, and erases", async ({ page, fleet, shop }) => {
  const { app } = shop;
  const user = `ada/${MARKUP}`;
  await fleet.post('/v1/terminals', { app, terminals: ['ada-1', 'ada-2'].map((id) => ({ id, alias: user })) });
  await fleet.post(`/v1/aliases/${encodeURIComponent(user)}:set`, { app, tags: { name: MARKUP }, language: 'de' });
  await fleet.post('/v1/optOuts', { app, category: 'marketing', aliases: [user] });
  // The API exports 200 pushes a page.
  const audience = { user: { names: [user] } };
  await Promise.all(Array.from({ length: 200 }, () => shop.push('Earlier', { audience })));
  await shop.push('For Ada', { audience });
  await shop.push('For another', { audience: { expression: 'alias:user-1' } });

  await logIn(page, `users/${encodeURIComponent(user)}`, await shop.token());
  await expect(card(page, 'Record')).toContainText(`name=${MARKUP}LanguageGerman`);
  await expect(card(page, 'ada-1')).toContainText(/Can be wokenNo No wake address.*German/);
  await expect(card(page, 'History').getByRole('row').nth(1)).toContainText(/For Ada.*Pending/);
  await expect(page.locator('main img')).toHaveCount(0);

  const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Export JSON').click()]);
  const data = JSON.parse(await readFile(await download.path(), 'utf8'));
  expect(data).toMatchObject({ record: { user, language: 'de' }, optedOutCategories: ['marketing'] });
  expect([data.devices.length, data.pushes.length]).toEqual([2, 201]);
  expect(data.pushes[0].text).toContain('For Ada');

  await button(page, 'Erase').click();
  await confirm(page, 'Erase');
  await expect(page.getByRole('dialog')).toContainText('2 devices will be deleted');
  await page.getByLabel('cannot be undone').check();
  await confirm(page, 'Erase');
  await expect(page.getByRole('dialog')).toContainText(/erased, with 2 devices.*still on an opt-out list/);
  await expectAccessible(page);
  await confirm(page, 'Done');
  await expect(page.getByText('This user has no device.')).toBeVisible();
  await expect(card(page, 'Record')).not.toContainText('German');
  await expect(card(page, 'History')).toContainText('No stored push');
});

test('behind a proxy that rewrites paths, no user is erased for another', async ({ page, shop }) => {
  await page.route(/aliases\/%2Fuser-1/, (route) => route.continue({ url: route.request().url().replace('%2F', '') }));
  await logIn(page, 'users/%2Fuser-1', await shop.token());
  await expect(page.getByRole('alert')).toContainText('a proxy rewrites paths');
  await expect(button(page, 'Erase')).toBeHidden();
});

test('an audience is built from conditions, which follow its text', async ({ page, fleet, shop }) => {
  const city = 'Washington, "DC"';
  await fleet.post('/v1/aliases/user-1:set', { app: shop.app, tags: { city } });
  const input = (condition: number, label: string) =>
    page.getByRole('group', { name: `Condition ${condition}` }).getByLabel(label, { exact: true });
  await logIn(page, 'compose', await shop.token());
  await field(page, 'Title').fill('Sale');
  await button(page, 'Pick conditions').click();
  await input(1, 'Tag key').fill('city');
  await expect(page.locator('.condition datalist').last().locator('option')).toHaveAttribute('value', city);
  await input(1, 'Value').fill(city);
  await expect(card(page, 'Recipients')).toContainText('2 terminals');

  await button(page, 'Add condition').click();
  await button(page, 'Review and send').click();
  await expect(input(2, 'Tag key')).toBeFocused();
  await input(2, 'Subject').selectOption('Language');
  await input(2, 'Value').fill('es');
  await button(page, 'or…').last().click();
  await input(2, 'Value 2').fill('ja');
  await field(page, 'Match any').check();
  await expect(field(page, 'Audience')).toHaveValue(String.raw`tag:city="Washington, \"DC\"" or language:es,ja`);
  await expect(card(page, 'Recipients')).toContainText('4 terminals');
  await expectAccessible(page);

  await field(page, 'Audience').fill('not seen:7d and (online or plan=plus)');
  await field(page, 'Audience').blur();
  await expect(input(1, 'Test')).toHaveValue('not within');
  await button(page, 'Remove condition 1').click();
  await expect(field(page, 'Audience')).toHaveValue('(online or tag:plan=plus)');

  await visit(page, 'audiences', 'Audiences');
  await button(page, 'New audience').click();
  await field(page, 'Name').fill('settled');
  await button(page, 'Pick conditions').click();
  await expect(input(1, 'Subject')).not.toContainText('Connection');
  await input(1, 'Test').selectOption('is set');
  await input(1, 'Tag key').fill('city');
  await confirm(page, 'Save');
  await expect(page.getByRole('row').last()).toContainText('has:city2');
});

test('a named campaign is filled from tags, and its cap is shown', async ({ page, fleet, shop }) => {
  const { app } = shop;
  await fleet.call('PATCH', `/v1/apps/${app}`, { sending: { caps: 'marketing=1/1d' } });
  await fleet.post('/v1/aliases/user-2:set', { app, tags: { first_name: 'Ana' } });
  await shop.push('First', { audience: { expression: 'alias:user-1' }, category: 'marketing' });
  await logIn(page, 'compose?to=all&topic=personal', await shop.token());
  await field(page, 'Campaign').fill('new year, too');
  await field(page, 'Category').fill('marketing');
  await field(page, 'Title').fill('Hello {{first_name|there}}');
  await expect(card(page, 'Recipients')).toContainText(/2 terminals would not receive.*1\/1d/);
  await page.getByLabel('Fill from tags').check();
  await button(page, 'Review and send').click();
  await confirm(page, 'Send');

  await expect(title(page)).toHaveText('Hello {{first_name|there}}');
  await expect(page.getByRole('main').getByRole('heading', { level: 2 }).first()).toHaveText('Message');
  await expect(bar(page, '2 delivered, 1 pending, 2 dropped')).toBeVisible();
  const titles = fleet.got('personal').map(({ payload }) => JSON.parse(String(payload)).title);
  expect(titles.sort()).toEqual(['Hello Ana', 'Hello there']);
  await page.getByRole('button', { name: /^Dropped 2/ }).click();
  await expect(card(page, 'Dropped terminals')).toContainText('Over a frequency cap: 2');
  await expect(link(page, 'campaign=new year, too')).toBeVisible();

  await link(page, 'Duplicate').click();
  await expect(field(page, 'Campaign')).toHaveValue('new year, too');
  await expect(field(page, 'Labels')).toHaveValue('');
  await expect(page.getByLabel('Fill from tags')).toBeChecked();
});

test('variants are shown, counted and copied', async ({ page, fleet, shop }) => {
  const variants = [
    { name: 'plain', percent: 40 },
    { name: 'loud', percent: 40, text: { notification: { title: 'SALE' } } },
    { name: 'control', percent: 20, holdout: true },
  ];
  const push = await shop.push('Sale', { variants });
  const content = (push: string) => fleet.call<object>('GET', `/v1/pushes/${push}/content?app=${shop.app}`);
  await logIn(page, `pushes/${push}`, await shop.token());
  await expect(card(page, 'Message')).toContainText(/plain 40%.*Sale.*loud 40%.*SALE.*control 20%.*get nothing/);
  await expect(page.getByRole('table', { name: 'Funnel by variant' })).toContainText(/plain|loud|control/);
  await expectAccessible(page);

  await link(page, 'Duplicate').click();
  await expect(page.getByText('do not apply to loud')).toBeVisible();
  await button(page, 'Review and send').click();
  await expect(page.getByRole('dialog')).toContainText('Variant loud');
  await confirm(page, 'Send');
  await expect(title(page)).toHaveText('Sale');
  const copy = /pushes\/(\d+)/.exec(page.url())![1]!;
  expect(copy).not.toBe(push);
  expect(await content(copy)).toEqual(await content(push));
});

test('a campaign of which only the totals are left is listed, and offers no action', async ({ page, shop }) => {
  await shop.push('Sale', { labels: { campaign: 'old' } });
  await page.route(/v1\/(campaigns?|funnel)\?/, async (route) => {
    const json = await (await route.fetch()).json();
    for (const campaign of json.campaigns ?? []) {
      delete campaign.newest;
      campaign.totals.purgedPushes = '1';
    }
    await route.fulfill({ json: { ...json, purgedPushes: '1' } });
  });
  await logIn(page, 'campaigns', await shop.token());
  await expect(page.getByRole('row', { name: 'campaign=old' })).toContainText('Only its totals are left.');
  await link(page, 'campaign=old').click();
  await expect(card(page, 'Funnel')).toContainText('Includes the totals of 1 push');
  await expect(card(page, 'Deliveries of 1 push')).toBeVisible();
  await expect(button(page, 'Recall all')).toBeHidden();
  await page.unrouteAll({ behavior: 'wait' });
});
