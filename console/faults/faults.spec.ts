// Breaks everything in the table at once, and finds each fault named by `doctor`, by an alert and by the console.

import { generateKeyPairSync } from 'node:crypto';
import { expect, test, type Page } from '@playwright/test';
import { act, button, card, confirm, field, link, refresh } from '../test/controls';
import { serveDist } from '../test/dist';
import { keyPair, SECRET } from './servers';
import { Site } from './site';
import { FAULTS, type Switch } from './table';

const CODES = FAULTS.map(({ labels }) => labels.code);
const FIRING = `ALERTS{alertstate="firing", code=~"${CODES.join('|')}"}`;

let site: Site;
let page: Page;
const switches: Switch[] = [];

async function said(...codes: string[]) {
  return (await site.findings()).filter(({ code }) => codes.includes(code)).map(({ what }) => what);
}

async function expectHealthy() {
  await expect.poll(() => site.series(FIRING)).toEqual([]);
  await expect.poll(() => said(...CODES)).toEqual([]);
}

const lead = (id: number) => expect(() => site.run(`cluster transfer-leader ${id}`)).toPass();

test.describe.configure({ mode: 'serial' });

test.beforeAll(async ({ browser }) => {
  site = new Site();
  await site.start();
  await lead(2);
  await site.run('terminal register absent');
  // The key set is checked last and prepared first, because its next fetch is a minute away.
  for (const fault of FAULTS.toReversed()) switches.unshift(await fault.prepare(site));
  page = await browser.newPage();
  const origin = `https://${site.node(2).api}`;
  if (process.env.CONSOLE_FROM_DIST) await serveDist(page, origin);
  await page.goto(origin);
  await field(page, 'API token').fill(site.token);
  await button(page, 'Log in').click();
});

test.afterAll(() => site.stop());

// Only this cluster has mocks in place of Google's and Apple's servers.
test('FCM and APNs accounts that are set in the console wake a terminal', async () => {
  const format = { format: 'pem', type: 'pkcs8' } as const;
  const account = {
    type: 'service_account',
    project_id: 'shop-1',
    client_email: 'wakes@example.com',
    private_key: generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export(format),
  };
  await link(page, 'Wake services').click();
  await act(page, 'Set Firebase (FCM)', 'Save', { 'Service account key': JSON.stringify(account, null, 2) });
  await expect(card(page, 'Firebase (FCM)')).toContainText('shop-1');
  const key = String(keyPair().privateKey.export(format));
  await act(page, 'Change Apple (APNs)', 'Save', { 'Key id': 'KLMNOPQRST', 'Private key': key });
  await expect(card(page, 'Apple (APNs)')).toContainText(/KLMNOPQRST.*ABCDEFGHIJ.*org\.example/);

  await page.evaluate(() => (location.hash = '/terminals/absent'));
  for (const service of ['fcm', 'apns']) {
    await site.run(`terminal address absent --${service} ${'ab'.repeat(32)}`);
    await button(page, 'Test wake').click();
    await confirm(page, 'Send');
    await expect(page.getByRole('dialog')).toContainText('The push service accepted');
    await confirm(page, 'Done');
  }
  await link(page, 'Overview').click();
});

test('nothing is reported while everything works', async () => {
  for (const working of ['carillon_edge_bridge_connected == 1', 'carillon_health{code="key-set"} == 0']) {
    await expect.poll(() => site.series(working)).not.toEqual([]);
  }
  await expectHealthy();
});

test.describe('doctor, an alert and the console name', () => {
  test.beforeAll(async () => {
    // An edge that stops cleanly is no fault, so it needs no repair below.
    await site.kill(5, 'SIGTERM');
    for (const each of switches) await each.fail();
  });

  for (const { title, labels, says } of FAULTS) {
    test(title, async () => {
      // Prometheus is the cheapest of the three to poll.
      await expect.poll(() => site.series(FIRING)).toContainEqual(expect.objectContaining(labels));
      await expect.poll(() => said(labels.code)).toContainEqual(expect.stringMatching(says));
      const findings = card(page, 'Findings');
      const more = findings.getByRole('button', { name: /^All \d+ findings$/ });
      const rows = findings.getByRole('row').filter({ hasText: labels.code });
      const shown = async () => {
        if (!(await rows.count())) await refresh(page);
        if (await more.isVisible()) await more.click();
        return rows.allTextContents();
      };
      await expect.poll(shown).toContainEqual(expect.stringMatching(says));
    });
  }
});

test('no finding reveals the path of a URL', async () => {
  expect(JSON.stringify(await site.findings())).not.toContain(SECRET);
});

test('a new leader knows the lost edge, the stopped webhook and the last backup', async () => {
  await lead(3);
  for (const code of ['edge-lost', 'event-webhook', 'backup-age']) {
    const reporters = async () => (await site.series(`carillon_health{code="${code}"} > 0`)).map((it) => it.instance);
    await expect.poll(reporters).toContain(site.node(3).http);
    await expect.poll(reporters).not.toContain(site.node(2).http);
  }
});

test('every finding and alert ends with its repair', async () => {
  for (const each of switches) await each.repair();
  await expectHealthy();
});

test('a removed bridge and a removed edge leave no series', async () => {
  await site.run('bridge remove old');
  await site.kill(4);
  await expect.poll(() => said('edge-lost')).toHaveLength(1);
  await site.run('cluster remove 4');
  const left = 'carillon_edge_bridge_connected or carillon_health{code=~"bridge|edge-lost"}';
  await expect.poll(() => site.series(left)).toEqual([]);
});
