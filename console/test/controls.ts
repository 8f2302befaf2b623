// Finds and uses the console's controls, whichever cluster serves it.

import { expect, type Page } from '@playwright/test';
import { expectAccessible } from './axe';

export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
export const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true });
export const field = (page: Page, name: string) => page.getByLabel(name, { exact: true });
export const card = (page: Page, name: string) => page.getByRole('region', { name, exact: true });
export const bar = (page: Page, name: string) => page.getByRole('img', { name, exact: true }).first();
export const title = (page: Page) => page.getByRole('heading', { level: 1 });
export const confirm = (page: Page, name: string) =>
  page.getByRole('dialog').getByRole('button', { name, exact: true }).click();

/** Spares the wait for the next poll: a tab that becomes visible asks at once. */
export const refresh = (page: Page) => page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')));

export const inDialog = (page: Page, label: string) => page.getByRole('dialog').getByLabel(label, { exact: true });

/** Fills the open dialog, confirms it, and waits until it has closed. */
export async function submit(page: Page, confirmation: string, values: Record<string, string> = {}) {
  for (const [label, value] of Object.entries(values)) await inDialog(page, label).fill(value);
  if (Object.keys(values).length) await expectAccessible(page);
  await confirm(page, confirmation);
  await expect(page.locator('dialog')).toHaveCount(0);
}

/** Opens the dialog of an action, and submits it. */
export async function act(page: Page, action: string, confirmation: string, values?: Record<string, string>) {
  await button(page, action).click();
  await submit(page, confirmation, values);
}
