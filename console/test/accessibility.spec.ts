import type { Page } from '@playwright/test';
import { MARKUP, origin } from './cluster';
import { bar, button, expect, expectAccessible, field, link, logIn, test, title, visit } from './fixtures';
import { pagesOf } from './pages';

const resize = (page: Page, width: number) => page.setViewportSize({ width, height: 900 });

/** Begins and ends at 320 px. */
async function expectUsable(page: Page) {
  await expect
    .poll(() => page.evaluate(() => document.documentElement.scrollWidth), page.url())
    .toBeLessThanOrEqual(320);
  for (const width of [390, 1440]) {
    await resize(page, width);
    await expectAccessible(page);
  }
  await resize(page, 320);
}

test('every page fits 320 px, and meets WCAG 2.2 AA at 390 and 1440 px', async ({ page, fleet }) => {
  test.slow();
  const push = await fleet.push('all', `seen/${MARKUP}`, { labels: { for: 'all' } });
  await resize(page, 320);
  await page.goto(origin);
  await expect(field(page, 'API token')).toBeVisible();
  await expectUsable(page);
  await logIn(page);

  for (const [path, heading] of Object.values(pagesOf(push)).flat()) {
    await visit(page, path, heading);
    await expectUsable(page);
  }

  await visit(page, 'compose?to=all&topic=t', 'Compose');
  await button(page, 'Pick conditions').click();
  await field(page, 'Subject').selectOption('Tag');
  await field(page, 'Tag key').fill('note');
  await field(page, 'Value').fill(MARKUP);
  await field(page, 'In stages').check();
  await field(page, 'Title').fill(MARKUP);
  await page.getByText('Buttons, badge and sound').click();
  await button(page, 'Add button').click();
  await field(page, 'Button id').fill('open');
  await field(page, 'Button label').fill(MARKUP);
  await expectUsable(page);
  await field(page, 'Language tag').fill('es');
  await button(page, 'Add language').click();
  await field(page, 'Title').fill('Hola');
  for (const option of ['At a time', 'Wake sleeping devices', 'Fall back']) await page.getByLabel(option).check();
  await field(page, 'Date and time').fill('2020-01-01T09:00');
  await expectUsable(page);
  await button(page, 'Review and send').click();
  await expect(page.getByRole('dialog')).toBeVisible();
  await expectUsable(page);
  await button(page, 'Cancel').click();
  await field(page, 'Audience').fill('tag:');
  await expect(page.getByRole('listbox')).toBeVisible();
  await expectUsable(page);

  // The check itself must be able to fail.
  await page.evaluate(() => document.body.append(document.createElement('input')));
  await expect(expectAccessible(page)).rejects.toThrow('label: <input>');
});

test('the menu of a narrow screen changes the theme and leads to a page', async ({ page }) => {
  await page.setViewportSize({ width: 320, height: 640 });
  await logIn(page);
  await button(page, 'Menu').click();
  await button(page, 'Dark theme').click();
  await expect(page.locator('html')).toHaveCSS('color-scheme', 'dark');
  await link(page, 'Pushes').click();
  await expect(title(page)).toHaveText('Pushes');
  await expect(page.getByRole('navigation')).toBeHidden();
});

test('the keyboard alone is enough', async ({ page, fleet }) => {
  const { keyboard } = page;
  async function tabTo(target: ReturnType<typeof field>) {
    await expect(target).toBeVisible();
    for (
      let presses = 0;
      presses < 80 && !(await target.evaluate((element) => element === document.activeElement));
      presses++
    )
      await keyboard.press('Tab');
    await expect(target).toBeFocused();
  }
  async function use(target: ReturnType<typeof field>) {
    await tabTo(target);
    await keyboard.press('Enter');
  }

  await page.goto(origin);
  await expect(field(page, 'API token')).toBeFocused();
  await keyboard.insertText((await fleet.token('typist', 'push')).token);
  await keyboard.press('Enter');
  await use(link(page, 'Compose'));
  await expect(page.getByRole('heading', { name: 'Compose' })).toBeFocused();

  await tabTo(field(page, 'Audience'));
  await keyboard.type('tag:fw=1');
  await expect(page.getByRole('listbox').getByRole('option')).toHaveText(['1.2']);
  await keyboard.press('ArrowDown');
  await keyboard.press('Enter');
  await tabTo(field(page, 'Title'));
  await keyboard.type('typed');
  await keyboard.press('Enter');
  await use(button(page, 'Send'));

  await use(button(page, 'Recall'));
  await expect(button(page, 'Cancel')).toBeFocused();
  await keyboard.press('Escape');
  await expect(page.locator('dialog')).toHaveCount(0);
  await expect(button(page, 'Recall')).toBeFocused();
  await keyboard.press('Enter');
  await use(page.getByRole('dialog').getByRole('button', { name: 'Recall' }));
  await expect(bar(page, '30 cancelled')).toBeVisible();
  await expect(title(page)).toBeFocused();
  await use(button(page, 'old-10'));
  await expect(field(page, 'Explanation')).toContainText('Cancelled');
});
