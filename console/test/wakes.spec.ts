import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { MARKUP } from './cluster';
import {
  act,
  bar,
  button,
  card,
  confirm,
  expect,
  expectAccessible,
  field,
  link,
  logIn,
  submit,
  visit,
} from './fixtures';
import { test as base } from './shop';

const SECRET = `whsec_${btoa('k'.repeat(32))}`;

interface Relay {
  url: string;
  wakes: { key: string; notification?: object }[];
  /** What it responds for every wake. */
  verdict: object;
}

/** `relay` is a wake webhook's receiver, and the shop gets three native addresses on its channel `huawei`. */
const test = base.extend<{ relay: Relay }>({
  relay: async ({ fleet, shop }, use) => {
    const devices = ['old-1', 'old-2', 'old-3'].map((id) => ({
      id,
      address: { kind: 'webhook', token: `huawei:${id}`, native: 'NATIVE_APP_PLATFORM' },
    }));
    await fleet.post('/v1/wake/devices:import', { app: shop.app, devices });
    const relay: Relay = { url: '', wakes: [], verdict: { result: 'accepted' } };
    const server = createServer(async (request, response) => {
      const { wakes } = ((await json(request)) as { data: Pick<Relay, 'wakes'> }).data;
      relay.wakes.push(...wakes);
      response.end(JSON.stringify({ results: wakes.map(({ key }) => ({ key, ...relay.verdict })) }));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    relay.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/wakes`;
    await use(relay);
    server.close().closeAllConnections();
  },
});

test('Compose wakes a native address with platform fields, and a copy can decline the default', async ({
  page,
  shop,
  relay,
}) => {
  await logIn(page, 'wakes', await shop.token());
  await act(page, 'Set Own webhook', 'Save', { URL: relay.url, Secret: SECRET, Channels: 'huawei=100\nxiaomi=5' });
  await act(page, 'Turn on', 'Turn on');
  await expect(button(page, 'Turn off')).toBeVisible();

  await visit(page, 'compose?to=terminal:old-1,phone-1', 'Compose');
  await expect(page.getByLabel('Wake sleeping devices')).toBeChecked();
  await field(page, 'Title').fill('Ring');
  await page.getByText('Buttons, badge and sound').click();
  await field(page, 'Badge').fill('0');
  await button(page, 'Add button').click();
  await field(page, 'Button id').fill('open');
  await field(page, 'Button label').fill(MARKUP);
  await button(page, 'Review and send').click();
  await confirm(page, 'Send');
  await expect(bar(page, '1 delivered, 1 sent')).toBeVisible();
  const { key, notification } = relay.wakes.find(({ key }) => key.endsWith('/old-1'))!;
  expect(notification).toEqual({ title: 'Ring', badge: 0, actions: [{ id: 'open', title: MARKUP }] });
  await shop.click('phone-1', key.split('/')[0]!, 1);
  await expect(card(page, 'Clicks by button')).toContainText('open1');
  await expectAccessible(page);

  await link(page, 'Duplicate').click();
  await expect(field(page, 'Button label')).toHaveValue(MARKUP);
  await page.getByLabel('Wake sleeping devices').uncheck();
  await button(page, 'Review and send').click();
  await expect(page.getByRole('dialog')).toContainText('wakes no locked phone');
  await confirm(page, 'Send');
  await expect(bar(page, '1 delivered, 1 pending')).toBeVisible();
  await card(page, 'Pending terminals').getByRole('button', { name: 'old-1' }).click();
  await expect(field(page, 'Explanation')).toContainText('sent without waking');
});

test("a response's warning and a paused channel are shown", async ({ page, fleet, shop, relay }) => {
  const { app } = shop;
  relay.verdict = { result: 'retry-channel', retry_after_s: 600 };
  await fleet.post('/v1/wake/services', { app, webhook: { url: relay.url, secret: SECRET, channels: ['huawei=100'] } });
  await logIn(page, 'compose?to=address:native', await shop.token());
  await field(page, 'Title').fill('Ring');
  await field(page, 'Data').fill('{"from": "door"}');
  await button(page, 'Review and send').click();
  await confirm(page, 'Send');
  await expect(page.getByText('A key of data is reserved')).toBeVisible();

  await visit(page, 'wakes', 'Wake services');
  await expect(card(page, 'Own webhook')).toContainText(/Paused.*webhook\/huawei gets no wakes until/);
  await expectAccessible(page);
  await visit(page, 'terminals/old-1', 'old-1');
  await expect(card(page, 'Terminal')).toContainText(/Native address.*webhook\/huawei gets no wakes/);
});

// No terminal has an address, so nothing is sent to Apple.
test('a recall can wake, and APNs can have a second key', async ({ page, shop }) => {
  const key = () =>
    String(generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ format: 'pem', type: 'pkcs8' }));
  await logIn(page, 'wakes', await shop.token());
  await button(page, 'Set Apple (APNs)').click();
  await page.getByText('Another key for the sandbox').click();
  await submit(page, 'Save', {
    'Key id': 'ABCDEFGHIJ',
    'Team id': 'ABCDEFGHIJ',
    'Bundle id': 'org.example',
    'Private key': key(),
    'Sandbox key id': 'KLMNOPQRST',
    'Sandbox private key': key(),
  });
  await act(page, 'Change Apple (APNs)', 'Save', { 'Private key': key() });
  await expect(card(page, 'Apple (APNs)')).toContainText('KLMNOPQRST');

  const push = await shop.push('Wrong headline');
  await visit(page, `pushes/${push}`, 'Wrong headline');
  await button(page, 'Recall').click();
  await page.getByLabel('Also wake sleeping phones').check();
  await confirm(page, 'Recall');
  await expect(page.getByText(/Push [1-9]\d* carries the silent wakes/)).toBeVisible();
});
