import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { expect, type Page } from '@playwright/test';
import type Axe from 'axe-core';

declare const axe: typeof Axe;

const SOURCE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** The themes differ in their colours only. */
const RULES = {
  light: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa'],
  dark: ['color-contrast', 'link-in-text-block'],
};

/** Runs in the browser. The full results are large, so only the violations are returned. */
async function violationsOf(runOnly: string[]) {
  const { violations } = await axe.run({ runOnly, preload: false, selectors: false, resultTypes: ['violations'] });
  return violations.flatMap(({ id, nodes }) =>
    nodes.map(({ html, failureSummary }) => `${id}: ${html} ${failureSummary}`),
  );
}

/** WCAG 2.2 AA, in light and in dark. */
export async function expectAccessible(page: Page) {
  // Loading axe is expensive, so each document loads it once.
  if (await page.evaluate(() => typeof axe === 'undefined')) await page.evaluate(SOURCE);
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme });
    await expect(page.locator('html')).toHaveCSS('color-scheme', colorScheme);
    const where = `${page.url()} in ${colorScheme} at ${page.viewportSize()?.width} px`;
    expect(await page.evaluate(violationsOf, RULES[colorScheme]), where).toEqual([]);
  }
}
