import { readFile } from 'node:fs/promises';
import AxeBuilder from '@axe-core/playwright';
import { test as base, expect, type Page } from '@playwright/test';
import { adminToken, Fleet, origin } from './cluster';
import { serveDist } from './dist';

export { expect };

/** An audience that is half typed, a webhook that is not set, and a leader that a busy machine has lost for a moment. */
const ORDINARY = [/^400 \/v1\/pushes:dryRun/, /^404 \/v1\/(events\/|fallback\/)?webhook/, /^503 /];

interface Fixtures {
  /** Failed requests that a test causes on purpose, as "STATUS PATH". All others fail it. */
  refusals: RegExp[];
}

export const test = base.extend<Fixtures, { fleet: Fleet }>({
  fleet: [
    async ({ playwright }, use) => {
      const request = await playwright.request.newContext({ ignoreHTTPSErrors: true });
      const fleet = new Fleet(request);
      await fleet.start();
      await use(fleet);
      await fleet.stop();
      await request.dispose();
    },
    { scope: 'worker', auto: true },
  ],

  refusals: ({}, use) => use([...ORDINARY]),

  page: async ({ page, refusals }, use) => {
    const problems: string[] = [];
    await page.addInitScript(() =>
      addEventListener('securitypolicyviolation', (event) => console.error(`Violates ${event.violatedDirective}`)),
    );
    page.on('pageerror', (error) => problems.push(String(error.stack)));
    page.on('dialog', (dialog) => problems.push(`A script said ${dialog.message()}`));
    page.on('request', (request) => {
      const url = request.url();
      if (new URL(url).origin !== origin || url.includes(adminToken)) problems.push(`A request to ${url}`);
    });
    page.on('console', (message) => {
      if (message.type() !== 'error') return;
      const failed = /^Failed to load resource: (?:.* status of )?(\S+)/.exec(message.text());
      const text = failed ? `${failed[1]} ${message.location().url.replace(origin, '')}` : message.text();
      if (!refusals.some((refusal) => refusal.test(text))) problems.push(text);
    });
    if (process.env.CONSOLE_FROM_DIST) await serveDist(page, origin);
    await use(page);
    expect(problems).toEqual([]);
  },
});

export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
export const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true });
export const field = (page: Page, name: string) => page.getByLabel(name, { exact: true });
export const card = (page: Page, name: string) => page.getByRole('region', { name, exact: true });
export const bar = (page: Page, name: string) => page.getByRole('img', { name, exact: true }).first();
export const title = (page: Page) => page.getByRole('heading', { level: 1 });
export const confirm = (page: Page, name: string) =>
  page.getByRole('dialog').getByRole('button', { name, exact: true }).click();

export async function logIn(page: Page, path = '', token = adminToken) {
  await page.goto(`${origin}/#/${path}`);
  await field(page, 'API token').fill(token);
  await button(page, 'Log in').click();
  await expect(field(page, 'App')).toBeAttached();
}

/** Opens a page, and waits until all of it is loaded. */
export async function visit(page: Page, path: string, heading: string) {
  await page.evaluate((path) => (location.hash = `/${path}`), path);
  await expect(title(page)).toHaveText(heading);
  await expect(page.locator('.loading')).toHaveCount(0);
  await expect(page.getByRole('alert')).toHaveCount(0);
}

/** Exports a list, and returns the lines of the file. */
export async function exported(page: Page, name: string): Promise<string[]> {
  const [download] = await Promise.all([page.waitForEvent('download'), button(page, `Export CSV of ${name}`).click()]);
  return (await readFile(await download.path(), 'utf8')).trim().split('\r\n');
}

/** WCAG 2.2 AA, in light and in dark. */
export async function expectAccessible(page: Page) {
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme });
    await expect(page.locator('html')).toHaveCSS('color-scheme', colorScheme);
    const axe = new AxeBuilder({ page }).setLegacyMode().options({ preload: false, resultTypes: ['violations'] });
    // The themes differ in their colours only.
    if (colorScheme === 'light') axe.withTags(['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa']);
    else axe.withRules(['color-contrast', 'link-in-text-block']);
    const { violations } = await axe.analyze();
    const found = violations.flatMap(({ id, nodes }) =>
      nodes.map(({ html, failureSummary }) => `${id}: ${html} ${failureSummary}`),
    );
    expect(found, `${page.url()} in ${colorScheme}`).toEqual([]);
  }
}
