import { button, card, confirm, expect, field, logIn, test } from './fixtures';

test('the charts break figures down by node and by app', async ({ page, fleet }) => {
  await fleet.post('/v1/apps', { name: 'charted' });
  await fleet.post('/v1/terminals', { app: 'charted', terminals: [{ id: 'away' }] });
  await fleet.push('terminal:away', 'owed', { app: 'charted' });
  await logIn(page, 'charts');
  await expect(card(page, 'Memory')).toContainText(/(Node \d [\d.]+ [MG]iB){3}/);
  await expect(card(page, 'CPU')).toContainText(/Node 1 [\d.<]+%/);

  await page.getByRole('radio', { name: 'By app' }).check();
  await expect(card(page, 'Terminals online')).toContainText(/default [1-9].*charted 0/);
  await field(page, 'Shown apps').selectOption('charted');
  await expect(card(page, 'Backlog').locator('.key')).toHaveText(['charted 1']);
  await fleet.call('DELETE', '/v1/apps/charted?confirm=charted');
});

test('a drain does not claim that terminals reconnected', async ({ page }) => {
  const drain = { id: '3', state: 'drained', terminals: '0', terminalsAtStart: '167', notReconnected: '160' };
  await page.route('**/v1/cluster', async (route) => {
    const cluster = await (await route.fetch()).json();
    await route.fulfill({ json: { ...cluster, drains: { nodes: [drain], excess: '0' } } });
  });
  await logIn(page, 'cluster');
  await expect(card(page, 'Node 3')).toContainText(
    /167 of 167 terminals disconnected\s*160 not reconnected\s*Whether 7 reconnected is unknown/,
  );
  await page.unrouteAll({ behavior: 'wait' });
});

test('without a leader, a log index is what the node reports, or unknown', async ({ page }) => {
  const node = (id: string) => ({ node: { id }, member: 'voter', terminals: '0', matched: '0', applied: '0' });
  await page.route('**/v1/cluster', (route) => route.fulfill({ json: { term: '6', nodes: [node('1'), node('9')] } }));
  await logIn(page, 'cluster');
  await expect(card(page, 'Node 1')).toContainText(/Log index\s*[1-9][\d,]* applied/);
  await expect(card(page, 'Node 9')).toContainText(/Log index\s*Unknown/);
});

test('the log level of one node is changed and reset', async ({ page }) => {
  await logIn(page, 'cluster');
  const changed = card(page, 'Log level').getByRole('row', { name: 'For another' });
  await button(page, 'Change the log level').click();
  await field(page, 'Node').selectOption('2');
  await field(page, 'Filter').fill('info,login=debug');
  await confirm(page, 'Apply');
  await expect(changed).toHaveText([/Node 2.*login=debug/]);
  await button(page, 'Change the log level').click();
  await confirm(page, 'Apply');
  await expect(changed).toHaveCount(0);
});
