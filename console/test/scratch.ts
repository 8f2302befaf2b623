import type { Page } from '@playwright/test';
import mqtt from 'mqtt';
import { mqttUrl } from './cluster';
import { test as base, button, confirm, expect, expectAccessible } from './fixtures';

let apps = 0;

/** `app` is an empty app for one test. Deleting it afterwards also disconnects its devices. */
export const test = base.extend<{ app: string }>({
  app: async ({ fleet, page }, use) => {
    const name = `plant-${++apps}`;
    await fleet.post('/v1/apps', { name });
    await use(name);
    await page.goto('about:blank');
    await fleet.call('DELETE', `/v1/apps/${name}?confirm=${name}`);
  },
});

/** Connects once. `received` collects messages as "TOPIC PAYLOAD". */
export async function device(clientId: string, username: string, password: string) {
  const client = await mqtt.connectAsync(mqttUrl, {
    clientId,
    username,
    password,
    protocolVersion: 5,
    reconnectPeriod: 0,
  });
  const received: string[] = [];
  client.on('error', () => {});
  client.on('message', (topic, payload) => received.push(`${topic} ${payload}`));
  return Object.assign(client, { received });
}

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
