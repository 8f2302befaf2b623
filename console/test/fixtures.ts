import { readFile } from 'node:fs/promises';
import { test as base, expect, type Page } from '@playwright/test';
import { adminToken, Fleet, origin } from './cluster';
import { button, field, title } from './controls';
import { serveDist } from './dist';

export { expect };
export * from './axe';
export * from './controls';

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
    // A form repeats its check and its call if other settings of its kind have changed since the page's last read.
    const repeated = new Set<string>();
    page.on('response', async (response) => {
      if (response.status() !== 400) return;
      const body = await response.text().catch(() => '');
      if (body.includes('SETTINGS_CHANGED')) repeated.add(`400 ${response.url().replace(origin, '')}`);
    });
    if (process.env.CONSOLE_FROM_DIST) await serveDist(page, origin);
    await use(page);
    expect(problems.filter((problem) => !repeated.has(problem))).toEqual([]);
  },
});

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
