import { button, card, expect, expectAccessible, logIn, test } from './fixtures';

test('the overview shows the worst findings first, and the other warnings on request', async ({ page }) => {
  const findings = ['problem', 'warning', 'warning', 'warning', 'note'].map((severity, index) => ({
    severity,
    code: 'task',
    nodes: ['1'],
    what: `the task <b>${index}</b> has ended`,
    advice: 'run `carillon doctor`',
  }));
  await page.route('**/v1/diagnosis', (route) => route.fulfill({ json: { findings, nodes: [], atMs: '0' } }));
  await logIn(page);
  const rows = card(page, 'Findings').locator('tbody tr');
  await expect(rows).toHaveCount(3);
  await expect(rows.first()).toContainText('Node 1: The task <b>0</b> has ended');
  await expect(rows.first().locator('code')).toHaveText('carillon doctor');
  await button(page, 'All 4 findings').click();
  await expect(rows).toHaveCount(4);
  await expectAccessible(page);
});

test('the overview does not call a cluster healthy that it could not examine', async ({ page }) => {
  await page.route('**/v1/diagnosis', (route) => route.fulfill({ status: 503, json: {} }));
  await logIn(page);
  await expect(card(page, 'Findings').getByRole('alert')).toBeVisible();
  await expect(card(page, 'Findings')).not.toContainText('No problems');
});
