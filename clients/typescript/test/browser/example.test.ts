// Drives examples/web in real browsers, against a real node.

import { createECDH } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import type { Browser, Page } from 'puppeteer-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { launchChromium, launchFirefox } from '../support/browsers.js';
import { type Demo, startDemo } from '../support/demo.js';
import { PushService, type Wake } from '../support/push-service.js';

let directory: string;
let service: PushService;
let demo: Demo;
let browser: Browser;
let terminal: string;
let tabs: Page[] = [];

async function open(path = '/'): Promise<Page> {
  const tab = await browser.newPage();
  tabs.push(tab);
  await tab.goto(demo.url + path, { timeout: 0 });
  return tab;
}

async function closeTabs(): Promise<void> {
  for (const tab of tabs) if (!tab.isClosed()) await tab.close();
  tabs = [];
  await expect.poll(record).toMatchObject({ online: false });
}

const record = () => demo.cli('terminal', 'get', terminal);
const status = (id: string) => expect.poll(() => demo.cli('status', id));
const state = (tab: Page) => expect.poll(() => tab.$eval('#state', (badge) => badge.getAttribute('data-state')));
const text = (tab: Page, selector: string) => expect.poll(() => tab.$eval(selector, (node) => node.textContent));
const click = (tab: Page, id: string) => tab.$eval(`button#${id}`, (button) => (button as HTMLElement).click());

function useBrowser(launch: () => Promise<Browser>): void {
  beforeAll(async () => {
    directory = await mkdtemp(`${tmpdir()}/carillon-browser-`);
    service = new PushService();
    demo = await startDemo(await service.start(directory));
    browser = await launch();
    const tab = await open('/blank');
    terminal = await tab.evaluate(
      async () => (await (await fetch('/credential', { method: 'POST', body: '{}' })).json()).terminal,
    );
  });
  afterEach(closeTabs);
  afterAll(async () => {
    await Promise.allSettled([browser?.close(), demo?.stop()]);
    service.stop();
    await rm(directory, { recursive: true });
  });
}

async function openTwoTabs(): Promise<[Page, Page]> {
  const first = await open();
  await state(first).toBe('online');
  const second = await open();
  await state(second).toBe('standby');
  return [first, second];
}

async function checkHandOver(): Promise<void> {
  const [first, second] = await openTwoTabs();
  const third = await open();
  await state(third).toBe('standby');
  const before = await demo.push(terminal, 'Before');
  await status(before).toMatchObject({ delivered: 1 });
  await text(first, '#received').toContain(`push ${before}.`);
  await text(second, '#received').toBe('');

  await first.close();
  await state(second).toBe('online');
  const after = await demo.push(terminal, 'After');
  await status(after).toMatchObject({ delivered: 1 });
  await text(second, '#received').toContain(`push ${after}.`);
  await state(third).toBe('standby');
  await text(third, '#received').toBe('');
}

function useFirefox(): void {
  useBrowser(() => launchFirefox(service.port));
  // Firefox never finishes a subscription that starts before it has greeted its service.
  beforeEach(() => expect.poll(() => service.browser !== undefined).toBe(true));
}

/** Lists the titles on screen, from a page that does not load the library. */
async function notifications(dismiss = false): Promise<string[]> {
  const tab = await open('/blank');
  const titles = await tab.evaluate(async (dismiss) => {
    const all = await (await navigator.serviceWorker.ready).getNotifications();
    if (dismiss) all.forEach((notification) => notification.close());
    return all.map(({ title }) => title).sort();
  }, dismiss);
  await tab.close();
  return titles;
}
const dismissAll = () => expect.poll(() => notifications(true)).toEqual([]);

describe('Firefox', () => {
  useFirefox();

  async function allow(): Promise<void> {
    const tab = await open();
    await state(tab).toBe('online');
    await click(tab, 'allow');
    await expect.poll(record).toMatchObject({ wake_address: { service: 'webpush' } });
    // Closing the tab earlier could lose the secret on its way to the store.
    await tab.evaluate(() => navigator.locks.request('carillon/carillon/address', () => {}));
    await closeTabs();
  }

  async function pushWake(title: string, ...flags: string[]): Promise<Wake & { id: string }> {
    const id = await demo.push(terminal, title, '--wake', ...flags);
    await status(id).toMatchObject({ pending: 1, wake: { woken: 1 } });
    return { id, ...service.wakes.at(-1)! };
  }

  /** Waits for the worker's last step, a fetch, by leaving an invisible push for it. */
  async function wakeWorker(wake: Wake): Promise<void> {
    const { push } = await demo.cli('push', '--to', `terminal:${terminal}`, '--topic', 'marker', '--payload', 'x');
    service.deliver(wake);
    await status(`${push}`).toMatchObject({ delivered: 1 });
  }

  async function deliver(wake: Wake & { id: string }): Promise<void> {
    await wakeWorker(wake);
    await status(wake.id).toMatchObject({ delivered: 1, displayed: 1 });
  }

  test('tabs share one connection, which moves on when its tab closes', async () => {
    await allow();
    await checkHandOver();
  });

  describe('with notifications allowed', () => {
    beforeEach(async () => {
      if (!(await record()).wake_address) await allow();
      await dismissAll();
    });

    test('with no tab open, an encrypted push is shown once and reported, and its status is delivered', async () => {
      const title = 'Grüße <b>aus</b> 東京';
      demo.type(title);
      await expect.poll(demo.output).toMatch(/push \d+: woken, pending/);
      const wake = { id: /push (\d+): woken/.exec(demo.output())![1]!, ...service.wakes.at(-1)! };
      expect(wake.body.includes(title)).toBe(false);
      expect((await browser.pages()).filter((tab) => tab.url().startsWith(demo.url))).toEqual([]);

      await deliver(wake);
      await expect.poll(demo.output).toContain(`push ${wake.id}: woken, delivered, displayed`);
      expect(await notifications()).toEqual([title]);

      // The tag would hide a second showing, so dismiss the first.
      await dismissAll();
      await wakeWorker(wake);
      expect(await notifications()).toEqual([]);
      await text(await open(), '#history').toContain(`${title}wokendelivereddisplayed`);
    });

    test('declarative wakes and signals are shown, and the next wake removes a recalled notification', async () => {
      const declarative = await pushWake(
        'Declarative',
        '--link',
        'https://shop.example.com/7',
        '--wake-form',
        'declarative',
      );
      await deliver(declarative);
      expect(await notifications()).toEqual(['Declarative']);
      await demo.cli('cancel', declarative.id);
      await deliver(await pushWake('Signal', '--wake-form', 'signal'));
      await expect.poll(() => notifications()).toEqual(['Signal']);
    });

    test('a push that the page has shown is not shown again by its late wake', async () => {
      const wake = await pushWake('Both ways');
      await open();
      await status(wake.id).toMatchObject({ delivered: 1, displayed: 1 });
      await closeTabs();
      expect(await notifications()).toEqual(['Both ways']);
      await dismissAll();
      await wakeWorker(wake);
      expect(await notifications()).toEqual([]);
    });

    test('an open page removes a notification when it is recalled', async () => {
      const tab = await open();
      await state(tab).toBe('online');
      await click(tab, 'now');
      await text(tab, '#history').toMatch(/^#\d+Order shipped(woken)?delivereddisplayed/);
      expect(await notifications()).toEqual(['Order shipped']);
      await tab.$eval('#history button', (button) => button.click());
      await expect.poll(() => notifications()).toEqual([]);
    });

    test('every test wake is shown', async () => {
      for (let round = 0; round < 2; round++) {
        await demo.cli('wake', 'test', terminal);
        await wakeWorker(service.wakes.at(-1)!);
        await expect.poll(() => notifications()).toEqual(['Test notification']);
        await dismissAll();
      }
    });

    test('the worker replaces a subscription that the service has lost, and fetches what it missed', async () => {
      const missed = await pushWake('Missed');
      service.forgetBrowser();
      await status(missed.id).toMatchObject({ delivered: 1 });
      await demo.cli('wake', 'test', terminal);
      expect([...service.channels]).toEqual([service.wakes.at(-1)!.channelID]);
    });

    test('signing out in one tab stops all, and removes the address, subscription and notifications', async () => {
      await deliver(await pushWake('Private'));
      const [first, second] = await openTwoTabs();
      await click(second, 'logout');
      await state(first).toBe('signed-out');
      await expect.poll(() => service.channels.size).toBe(0);
      expect((await record()).wake_address).toBeFalsy();
      await expect.poll(() => notifications()).toEqual([]);
    });
  });
});

describe('Firefox with a subscription that another sender has made', () => {
  useFirefox();

  /** Subscribes to the key of the previous sender, from a page that does not load the library. */
  async function subscribe(key: string): Promise<PushSubscriptionJSON> {
    const tab = await open('/blank');
    const subscription = await tab.evaluate(async (applicationServerKey) => {
      await navigator.serviceWorker.register('/worker.js');
      const { pushManager } = await navigator.serviceWorker.ready;
      return (await pushManager.subscribe({ userVisibleOnly: true, applicationServerKey })).toJSON();
    }, key);
    await tab.close();
    return subscription;
  }

  /** The `repeated` wakes arrive after the status is checked, because they can make the worker fetch the new push. */
  async function show(title: string, counts: object, repeated: Wake[] = []): Promise<Wake & { id: string }> {
    const id = await demo.push(terminal, title, '--body', 'Text', '--action', 'open=Open', '--wake');
    await status(id).toMatchObject({ ...counts, wake: { woken: 1 } });
    const wake = service.wakes.at(-1)!;
    for (const each of [...repeated, wake]) service.deliver(each);
    await expect.poll(() => notifications()).toEqual([title]);
    return { id, ...wake };
  }

  test('imported wakes are shown before any page has registered, and the terminal continues after that', async () => {
    const vapid = createECDH('prime256v1');
    const { endpoint, keys } = await subscribe(vapid.generateKeys('base64url'));
    await writeFile(`${directory}/vapid`, vapid.getPrivateKey('base64url'));
    await demo.cli('wake', 'set', 'webpush', '--subject', 'mailto:ops@example.com', '--key-file', `${directory}/vapid`);

    terminal = 'reader';
    const table = `id,endpoint,p256dh,auth,user\n${terminal},${endpoint},${keys!.p256dh},${keys!.auth},ada\n`;
    const file = `${directory}/readers.csv`;
    await writeFile(file, table);
    const native = [];
    for (const sdk of ['platform', 'onesignal']) {
      await demo.cli('import', file, '--sdk', sdk);
      expect(await record()).toMatchObject({ wake_address: { native: sdk } });
      native.push(await show(`For ${sdk}`, { sent: 1, delivered: 0 }));
      await dismissAll();
    }

    await state(await open()).toBe('online');
    for (const { id } of native) await status(id).toMatchObject({ displayed: 1 });
    await expect.poll(async () => ((await record()).wake_address as { native?: string }).native).toBeFalsy();
    await tabs.at(-1)!.evaluate(() => navigator.locks.request('carillon/carillon/address', () => {}));
    await closeTabs();
    expect(await record()).toMatchObject({ alias: 'ada' });

    const sealed = await show('Sealed', { pending: 1 }, native);
    await status(sealed.id).toMatchObject({ delivered: 1, displayed: 1 });
    expect(await notifications()).toEqual(['Sealed']);
    expect(sealed.channelID).toBe(native[0]!.channelID);
  });
});

describe('Chromium', () => {
  useBrowser(() => launchChromium(service.port));

  test('tabs share one connection, which moves on when its tab closes', checkHandOver);

  test('a frozen tab gives up the connection, and queues for it when it resumes', async () => {
    const [first, second] = await openTwoTabs();
    const devtools = await first.createCDPSession();
    await devtools.send('Page.setWebLifecycleState', { state: 'frozen' });
    await state(second).toBe('online');
    await devtools.send('Page.setWebLifecycleState', { state: 'active' });
    await state(first).toBe('standby');
    await second.close();
    await state(first).toBe('online');
  });
});
