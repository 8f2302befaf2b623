import { button, expect, exported, field, logIn, test } from './fixtures';

test('a search narrows the audit log and its export', async ({ page, fleet }) => {
  await fleet.token('needle', 'read');
  await fleet.token('haystack', 'read');
  await logIn(page, 'audit');
  await field(page, 'Words').fill('NEEDLE token.issue');
  await button(page, 'Search').click();
  await expect(page.getByRole('row')).toHaveText([/When/, /needle/]);
  expect(await exported(page, 'audit records')).toHaveLength(2);

  await field(page, 'Words').fill('needle haystack');
  await button(page, 'Search').click();
  await expect(page.getByText('No records match.')).toBeVisible();
});
