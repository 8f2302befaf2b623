import type { Page } from '@playwright/test';

/** The files of the last build, under the policy that the node sends. */
export async function serveDist(page: Page, origin: string) {
  const policy = (await page.request.get(origin)).headers()['content-security-policy']!;
  await page.context().route(/^https:\/\/[^/]+\/(console\.js|console\.css|icon\.svg)?$/, (route) => {
    const file = new URL(route.request().url()).pathname.slice(1) || 'index.html';
    return route.fulfill({
      path: `${import.meta.dirname}/../dist/${file}`,
      headers: { 'content-security-policy': policy },
    });
  });
}
