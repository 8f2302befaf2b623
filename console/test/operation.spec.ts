import { ODD_ID } from './cluster';
import { button, card, confirm, expect, field, link, logIn, test, title } from './fixtures';

test('a terminal is found, given a credential, disconnected and revoked', async ({ page, fleet }) => {
  await logIn(page, 'terminals');
  await button(page, 'Next').click();
  await link(page, 'tv-12').click();
  await expect(title(page)).toHaveText('tv-12');
  await page.goBack();
  await expect(page.getByText('Page 2')).toBeVisible();

  await field(page, 'Alias').fill(' owner-tv-12 ');
  await field(page, 'Presence').selectOption('online');
  await expect(page.getByRole('row')).toHaveText([/Id/, /^tv-12/]);
  await button(page, 'Clear').click();
  await expect(field(page, 'Alias')).toHaveValue('');
  await field(page, 'Id').fill('a/b');
  await button(page, 'Search').click();
  await expect(page.getByRole('row')).toHaveCount(2);
  await link(page, ODD_ID).click();

  async function connect() {
    await button(page, 'Issue credential').click();
    await field(page, 'May subscribe to').fill('down/# \n news/#');
    await confirm(page, 'Issue');
    const client = await fleet.connect(ODD_ID, await field(page, 'Password').inputValue());
    client.options.reconnectPeriod = 0;
    await expect(client.subscribeAsync('other/#')).rejects.toThrow();
    await confirm(page, 'Done');
    await expect(card(page, 'Terminal')).toContainText('To node 1');
    return client;
  }

  for (const action of ['Disconnect', 'Revoke']) {
    const client = await connect();
    await expect(card(page, 'Subscriptions')).toContainText('down/+/all');
    await button(page, action).click();
    await confirm(page, action);
    await expect(page.getByText('Offline', { exact: true })).toBeVisible();
    await expect.poll(() => client.connected).toBe(false);
  }
});

test('a node is drained and undrained', async ({ page }) => {
  await logIn(page, 'cluster');
  const node = card(page, 'Node 3');
  await expect(node).toContainText(/Certificate.*Until.*Disk.*free/);
  await button(page, 'Drain node 3').click();
  await expect(page.getByRole('dialog')).toContainText('redirect all its terminals to the other edges');
  await confirm(page, 'Drain');
  await expect(node.getByText('Drained', { exact: true })).toBeVisible();
  await expect(node).toContainText(/(\d+) of \1 terminals? disconnected\s*\1 reconnected elsewhere/);
  await expect(node.locator('.figure')).toHaveText('0');
  await button(page, 'Undrain node 3').click();
  await confirm(page, 'Undrain');
  await expect(node).toContainText('Serving');

  await link(page, 'Audit log').click();
  await expect(page.getByRole('row').nth(1)).toContainText('node.undrain');
  await link(page, 'Overview').click();
  await expect(card(page, 'Terminals online').locator('.figure')).toHaveText('30');
});

test('apps, webhooks and tokens are administered', async ({ page }) => {
  await logIn(page, 'apps');
  await button(page, 'New app').click();
  await field(page, 'Name').fill('shop');
  await field(page, 'Registered terminals').fill('1e2');
  await confirm(page, 'Create');
  await button(page, 'Quotas of shop').click();
  await field(page, 'Pushes per second').fill('50');
  await confirm(page, 'Save');
  await expect(page.getByRole('row', { name: 'shop' })).toContainText(/0 of 100.*At most 50/);
  await button(page, 'Backlogs of shop').click();
  await field(page, "When a subscriber's backlog is full").selectOption('WHEN_FULL_WAIT');
  await confirm(page, 'Save');
  await expect(page.getByRole('row', { name: 'shop' })).toContainText('Wait');

  // Nothing happens in this app, so nothing is ever posted.
  await field(page, 'App').selectOption('shop');
  await link(page, 'Webhooks').click();
  for (const kind of ['Receipts', 'Events', 'Fallbacks']) {
    await card(page, kind).getByRole('button', { name: 'Set' }).click();
    await field(page, 'URL').fill(new URL(`/${kind}`, page.url()).href);
    await confirm(page, 'Save');
    await expect(field(page, 'Signing secret')).toHaveValue(/^whsec_/);
    await confirm(page, 'Done');
    await expect(card(page, kind)).toContainText('Lag');
    await button(page, 'Remove').click();
    await confirm(page, 'Remove');
    await expect(card(page, kind)).toContainText('No webhook is set.');
  }

  await link(page, 'Tokens').click();
  await button(page, 'New token').click();
  await field(page, 'Name').fill('till');
  await confirm(page, 'Issue');
  await expect(field(page, 'Token')).not.toHaveValue('');
  await confirm(page, 'Done');
  await button(page, 'Revoke till').click();
  await confirm(page, 'Revoke');
  await expect(page.getByRole('row', { name: 'till' })).toContainText(/shop.*read.*Revoked/);

  await link(page, 'Apps').click();
  await expect(title(page)).toHaveText('Apps');
  await button(page, 'Delete shop').click();
  await field(page, 'Type the name to confirm').fill('shop');
  await confirm(page, 'Delete');
  await expect(field(page, 'App')).toHaveValue('default');
});
