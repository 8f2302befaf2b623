import type { Page } from '@playwright/test';

/**
 * Replaces the node's script, style sheet and icon with those of the last build. The page itself must come from the
 * node: Chromium takes a substituted page for a public site, which may not open WebSockets to this machine.
 */
export async function serveDist(page: Page, origin: string) {
  for (const file of ['console.js', 'console.css', 'icon.svg']) {
    const path = `${import.meta.dirname}/../dist/${file}`;
    await page.context().route(`${origin}/${file}`, (route) => route.fulfill({ path }));
  }
}
