import { DAY } from '../src/lib/format';
import { MARKUP, origin } from './cluster';
import {
  bar,
  button,
  card,
  confirm,
  expect,
  expectAccessible,
  exported,
  field,
  link,
  logIn,
  title,
  visit,
} from './fixtures';
import { test } from './shop';

const inDays = (days: number): string => new Date(Date.now() + days * DAY).toISOString().slice(0, 10);
const LATER = `${inDays(3)}T09:00`;

test('a notification is translated, previewed, reviewed and counted by language', async ({ page, fleet, shop }) => {
  await logIn(page, 'compose', await shop.token());
  await field(page, 'Audience').fill('not paln=plus');
  await expect(card(page, 'Recipients')).toContainText('paln');
  await field(page, 'Audience').fill('plan=plus');
  await field(page, 'Category').fill('marketing');
  await field(page, 'Topic').fill('translated');
  await field(page, 'Title').fill('Sale');
  await field(page, 'Body').fill(MARKUP);
  await field(page, 'Link').fill('https://shop.example/sale');
  await field(page, 'Image').fill('https://shop.example/sale.png');
  await field(page, 'Language tag').fill('PT');
  await field(page, 'Language tag').press('Enter');
  await button(page, 'Review and send').click();
  await expect(page.getByRole('alert')).toContainText('Portuguese text: The notification needs a title.');
  await field(page, 'Title').fill('Saldos');
  await expect(card(page, 'Preview')).toContainText(/Saldos.*shop.example\/sale/);

  await page.reload();
  await button(page, 'Review and send').click();
  await expect(page.getByRole('dialog')).toContainText(/5 terminals.*Sale<img.*Saldos.*tag:plan=plus.*marketing/);
  await confirm(page, 'Send');
  await expect(bar(page, '4 delivered, 1 pending')).toBeVisible();
  const received = fleet.got('translated').map(({ id, payload }) => `${id} ${JSON.parse(String(payload)).title}`);
  expect(received.sort()).toEqual(['phone-1 Saldos', 'phone-2 Sale', 'phone-3 Sale', 'tablet-1 Saldos']);
  await expect(card(page, 'Details')).toContainText(/Sent bymarketing.*tag:plan=plus/);
  await field(page, 'Languages').check();
  await expect(card(page, 'Funnel').getByRole('row')).toHaveText([/Language/, /^Default32/, /^Portuguese22/]);
  await expectAccessible(page);

  await link(page, 'Duplicate').click();
  await expect(field(page, 'Body')).toHaveValue(MARKUP);
  await field(page, 'Portuguese').check();
  await expect(field(page, 'Title')).toHaveValue('Saldos');
  await expect(page.getByText(/earlier draft|Copied properties/)).toBeHidden();
});

test('a draft belongs to its app and ends with a logout, while a template stays', async ({ page, shop }) => {
  await logIn(page, 'compose');
  await field(page, 'Title').fill('Weekly offers');
  await field(page, 'App').selectOption(shop.app);
  await expect(field(page, 'Title')).toHaveValue('');
  await field(page, 'App').selectOption('default');
  await button(page, 'Discard').click();
  await expect(field(page, 'Title')).toHaveValue('');
  await button(page, 'Restore it').click();
  await button(page, 'Save as template').click();
  await field(page, 'Name').fill('weekly');
  await confirm(page, 'Save');

  await button(page, 'Log out').click();
  expect(await page.evaluate(() => sessionStorage.length)).toBe(0);
  await logIn(page, 'compose');
  await expect(field(page, 'Title')).toHaveValue('');
  await button(page, 'Use weekly').click();
  await expect(field(page, 'Title')).toHaveValue('Weekly offers');
  await button(page, 'Remove weekly').click();
  await confirm(page, 'Remove');
  await expect(button(page, 'Use weekly')).toBeHidden();
});

test('a scheduled reminder is evaluated late, spares users who opened, and leaves the open rate', async ({
  page,
  shop,
}) => {
  const push = await shop.push('Sale', { labels: { campaign: 'sale' }, category: 'marketing' });
  await logIn(page, 'campaigns/campaign=sale', await shop.token());
  await expect(bar(page, '4 delivered, 1 pending')).toBeVisible();
  await shop.open('phone-1', push);
  await expect(card(page, 'Funnel')).toContainText(/Audience 5.*Delivered 4.*Opened 1 25% of those delivered/);
  await field(page, 'Users').check();
  await expect(card(page, 'Funnel')).toContainText(/Audience 4.*Delivered 3.*Opened 1 33.3%/);
  await field(page, 'Channels').check();
  await expect(page.getByRole('row', { name: 'MQTT' })).toContainText('25%');
  expect(await exported(page, 'funnel by channel')).toContain('total,5,1,4,0,0,0,0,0,0,1,0.25');

  await link(page, 'Remind').click();
  await expect(field(page, 'Sample of the audience').getByRole('link')).toHaveText(['phone-2', 'phone-3']);
  await expect(field(page, 'Category')).toHaveValue('marketing');
  await field(page, 'Title').fill('Last day');
  await field(page, 'At a time').check();
  await field(page, 'Date and time').fill(LATER);
  await button(page, 'Review and send').click();
  await confirm(page, 'Schedule');
  await expect(card(page, 'Details')).toContainText('Selected when the push goes out');
  await expect(page.getByText('The audience is unknown')).toBeVisible();

  await visit(page, 'pushes?kind=scheduled', 'Pushes');
  await expect(page.getByRole('row')).toHaveText([/Message/, /Last day.*Scheduled.*Unknown/]);
  await visit(page, 'pushes?state=pending%3D0', 'Pushes');
  await expect(page.getByText('No push matches')).toBeVisible();
  await link(page, 'Campaigns').click();
  await expect(page.getByRole('row', { name: 'campaign=sale' })).toContainText('5+25%');
});

test('editing replaces a scheduled push, and no failure loses or doubles it', async ({
  page,
  fleet,
  shop,
  refusals,
}) => {
  refusals.push(/^(400|504) \/v1\/pushes$/);
  const push = await shop.push('Slae', { release: { atLocal: LATER }, enough: 'ENOUGH_OPENED' });
  const original = () => fleet.call('GET', `/v1/pushes/${push}?app=${shop.app}`);
  await logIn(page, `pushes/${push}`, await shop.token());
  await link(page, 'Edit').click();
  await expect(field(page, 'Date and time')).toHaveValue(LATER);
  await field(page, 'Title').fill('Sale');
  await field(page, 'Time to live').fill('9999d');
  await button(page, 'Review and send').click();
  await confirm(page, 'Schedule');
  await expect(page.getByRole('alert')).toContainText(/time to live/i);
  expect(await original()).toMatchObject({ recalled: false, release: { phase: 'WAITING_FOR_TIME' } });

  await confirm(page, 'Cancel');
  await field(page, 'Time to live').fill('2h');
  await page.route(`${origin}/v1/pushes`, (route) => route.fetch().then(() => route.fulfill({ status: 504 })), {
    times: 1,
  });
  await button(page, 'Review and send').click();
  await confirm(page, 'Schedule');
  await expect(page.getByRole('alert')).toContainText('not known whether');
  expect(await original()).toMatchObject({ release: { phase: 'HELD' } });

  await confirm(page, 'Schedule');
  await expect(card(page, 'Details')).toContainText(/09:00 local time.*One is enough, once opened/);
  await visit(page, 'pushes', 'Pushes');
  await expect(page.getByRole('row')).toHaveText([/Message/, /Sale.*Scheduled/, /Slae.*Recalled/]);
});

test('a push that was recalled while it was being edited is not replaced', async ({ page, fleet, shop }) => {
  const release = { at: `${LATER}:00Z` };
  const push = await shop.push('Welcome', { audience: { expression: 'alias:user-9' }, waitForDevice: true, release });
  await logIn(page, `compose?edit=${push}`, await shop.token());
  await button(page, 'Review and send').click();
  await expect(page.getByRole('dialog')).toContainText("Waits for the user's next one");
  await fleet.post(`/v1/pushes/${push}:cancel`, { app: shop.app });
  await confirm(page, 'Schedule');
  await expect(page.getByRole('alert')).toContainText('cannot be replaced');
});

test('a push waits for a user without a device', async ({ page, fleet, shop }) => {
  await logIn(page, 'users/user-9', await shop.token());
  await link(page, 'Push to this user').click();
  await field(page, 'Title').fill('Welcome');
  await page.getByLabel('Wait for a device').check();
  await button(page, 'Review and send').click();
  await confirm(page, 'Send');
  await expect(page.getByText('Awaits device')).toBeVisible();
  await fleet.post('/v1/terminals/phone-9:signIn', { app: shop.app, user: 'user-9' });
  await expect(bar(page, '1 pending')).toBeVisible();
});

test("the list sets terminals' messages apart, and searches by date", async ({ page, shop }) => {
  await shop.push('=1+1');
  await shop.publish('phone-1', 'down/chat/all', 'from a phone');
  await logIn(page, 'pushes', await shop.token());
  await expect(page.getByRole('row')).toHaveText([/Message/, /=1\+1to all/]);
  expect((await exported(page, 'pushes'))[1]).toContain(",all,false,'=1+1,offers,");
  await field(page, 'From terminals').check();
  await field(page, 'Accepted from').fill(inDays(-2));
  await field(page, 'Accepted until').fill(inDays(2));
  await button(page, 'Search').click();
  await expect(page.getByRole('row')).toHaveText([/Message/, /from a phone/]);
  await field(page, 'Accepted until').fill(inDays(-2));
  await button(page, 'Search').click();
  await expect(page.getByText('No push matches')).toBeVisible();
});

test('a user is found, opted out of a category, and opted in again', async ({ page, shop }) => {
  await logIn(page, 'users?prefix=user-4', await shop.token());
  await expect(page.getByRole('row')).toHaveCount(2);
  await link(page, 'user-4').click();
  await button(page, 'Opt out').click();
  await field(page, 'Category').fill('Marketing');
  await confirm(page, 'Opt out');
  await expect(card(page, 'away-4')).toContainText(/Japanese.*Asia\/Tokyo.*22:00-07:00.*marketing/);

  await link(page, 'Push to this user').click();
  await field(page, 'Category').fill('marketing');
  await expect(card(page, 'Recipients')).toContainText('1 terminal has opted out');

  await link(page, 'Opt-outs').click();
  await field(page, 'List').selectOption('marketing (1)');
  expect(await exported(page, 'opt-outs')).toEqual(['kind,name,category', 'alias,user-4,marketing']);
  await button(page, 'Remove user-4').click();
  await confirm(page, 'Remove');
  await expect(page.getByText('Nobody is on this list.')).toBeVisible();
});

test('an audience is saved, edited and removed', async ({ page, shop, refusals }) => {
  // The sizes are refreshed together with the list, so once more for the removed audience.
  refusals.push(/^404 \/v1\/pushes:dryRun/);
  await logIn(page, 'audiences', await shop.token());
  await button(page, 'New audience').click();
  await field(page, 'Name').fill('plus');
  await field(page, 'Audience').fill('plan=plus');
  await expectAccessible(page);
  await confirm(page, 'Save');
  await expect(page.getByRole('row').last()).toContainText('tag:plan=plus5');
  await button(page, 'Edit plus').click();
  await field(page, 'Audience').fill('language:pt');
  await confirm(page, 'Save');
  await expect(page.getByRole('row').last()).toContainText('language:pt2');
  await button(page, 'Remove plus').click();
  await confirm(page, 'Remove');
  await expect(page.getByText('No audience is saved yet.')).toBeVisible();
});

test('an export has all pages or fails, and odd ids stay text', async ({ page, fleet, shop }) => {
  const ids = ['=1+1', '007', 'a\u202eb', ...Array.from({ length: 997 }, (_, index) => `box-${index}`)];
  await fleet.post('/v1/terminals', { app: shop.app, terminals: ids.map((id) => ({ id, alias: id })) });
  await logIn(page, 'users', await shop.token());
  const users = await exported(page, 'users');
  expect(users.slice(0, 4)).toEqual(['user,devices', "'007,1", "'=1+1,1", 'a\\u202eb,1']);
  expect(users).toHaveLength(1 + 1004);
  await link(page, 'a\\u202eb').click();
  await expect(title(page)).toHaveText('a\\u202eb');

  await visit(page, 'terminals', 'Terminals');
  expect(await exported(page, 'terminals')).toHaveLength(1 + 1005);
  await page.route(/terminals:page.*after=[^&]/, (route) => route.fulfill({ status: 503 }));
  await button(page, 'Export CSV of terminals').click();
  await expect(page.getByRole('alert')).toContainText('Nothing was exported');
});
