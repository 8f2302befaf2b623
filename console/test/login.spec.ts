import { adminToken, origin } from './cluster';
import { button, expect, field, logIn, test } from './fixtures';

test('all tabs share a login, and a logout ends it and deletes their drafts', async ({ page, context }) => {
  await logIn(page);
  const other = await context.newPage();
  await other.goto(`${origin}/#/compose`);
  await field(other, 'Topic').fill('unfinished');
  await expect.poll(() => other.evaluate(() => sessionStorage.length)).toBe(1);

  await button(page, 'Log out').click();
  await expect(field(other, 'API token')).toBeVisible();
  expect(await other.evaluate(() => sessionStorage.length + localStorage.length)).toBe(0);

  await logIn(page);
  await expect(field(other, 'Topic')).not.toHaveValue('unfinished');
});

test('a login ends after 12 hours, and its token is deleted', async ({ page }) => {
  await logIn(page);
  await page.clock.setFixedTime(Date.now() + 13 * 3_600_000);
  await page.reload();
  await expect(page.getByRole('alert')).toContainText('A login lasts 12 hours');
  expect(await page.evaluate(() => JSON.stringify(localStorage))).not.toContain(adminToken);
});
