// An app moves in from OneSignal, and then ships our libraries. README.md says how to run this.

import { mkdtempSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { assert, expect, inject, onTestFinished, test } from 'vitest';
import { Backend } from '../src/backend';
import { Driver } from '../src/driver';
import { eventually } from '../src/eventually';
import { api, cluster, services } from '../src/fixtures';
import { listen } from '../src/listen';
import type { Address, Service } from '../src/push-services';

const DRIVERS: Record<Service, string> = { webpush: 'WEB_DRIVER', fcm: 'FCM_DRIVER', apns: 'APNS_DRIVER' };
const DEVICE_TYPES: Record<Service, number> = { apns: 0, fcm: 1, webpush: 5 };
const HEADER = 'id,identifier,device_type,language,tags,invalid_identifier,external_user_id,web_auth,web_p256';
const TITLES = { en: 'Hello', es: 'Hola' };
/** The libraries must have reported the second push by then. */
const FALLBACK_AFTER = '75s';

interface Shown {
  push: string;
  title: string;
  by: 'OneSignal' | 'Carillon';
}

/** One subscription of the export. */
class Install {
  readonly id: string;
  readonly address: Address;
  readonly language: keyof typeof TITLES;
  readonly isSubscribed: boolean;
  readonly isUpdated: boolean;
  /** The first wake arrives after the update, but before the app has run. */
  readonly isLate: boolean;
  /** The second wake arrives after the fallback. */
  readonly isAway: boolean;
  readonly screen: Shown[] = [];
  store?: string;

  constructor(n: number) {
    this.id = `device-${n}`;
    this.address = services.subscribe((['apns', 'fcm', 'webpush', 'fcm'] as const)[n % 4]!);
    this.address.isGone = n % 41 === 7;
    this.language = n % 5 === 0 ? 'es' : 'en';
    this.isSubscribed = n % 11 !== 1;
    this.isUpdated = n % 3 === 0 && !this.address.isGone;
    this.isLate = this.isUpdated && n % 7 === 0;
    this.isAway = this.isUpdated && n % 13 === 0;
  }

  get isReachable(): boolean {
    return this.isSubscribed && !this.address.isGone;
  }

  get row(): string {
    const { service, token, keys } = this.address;
    const { auth, p256dh } = service === 'webpush' ? keys : { auth: '', p256dh: '' };
    const [tags, invalid] = ['"{""plan"":""gold""}"', this.isSubscribed ? 'f' : 't'];
    return [
      this.id,
      token,
      DEVICE_TYPES[service],
      this.language,
      tags,
      invalid,
      `user-${this.id}`,
      auth,
      p256dh,
    ].join();
  }

  /** Stands in for OneSignal's SDKs, which ignore a message without `custom`. */
  showNatively(position: number): void {
    type Message = { carillon_id: string; custom?: unknown; title?: string; aps?: { alert: { title: string } } };
    const body = this.address.read<Message & { data?: Message }>(this.address.wakes[position]!);
    const { carillon_id: push, custom, title, aps } = body.data ?? body;
    if (custom) this.screen.push({ push, title: title ?? aps!.alert.title, by: 'OneSignal' });
  }
}

/** One process of a library, which plays the updated app on each device in turn. */
class App {
  private readonly driver: Driver;
  private install!: Install;

  constructor(private readonly service: Service) {
    const callbacks = {
      credential: () => this.credential(),
      push: async ({ id, notification }: { id: string; notification: { title: string } }) => {
        this.install.screen.push({ push: id, title: notification.title, by: 'Carillon' });
        await this.driver.call('report', { kind: 'displayed', push: id });
      },
    };
    const name = DRIVERS[service];
    this.driver = new Driver(callbacks, () => {}, process.env[name] || assert.fail(`${name} is not set`));
    onTestFinished(() => this.driver.kill());
  }

  async onEach(installs: Install[], task: (install: Install, driver: Driver) => Promise<unknown>): Promise<void> {
    for (const install of installs.filter(({ address }) => address.service === this.service)) {
      this.install = install;
      await this.driver.open((install.store ??= mkdtempSync(join(inject('directory'), 'store-'))));
      await task(install, this.driver);
    }
  }

  /** The app knows only its token, by which the backend finds the terminal. */
  private async credential(): Promise<object> {
    const query = { kind: this.service, token: this.install.address.token };
    const { id } = await api.post<{ id: string }>('/wake/addresses:find', query);
    const listeners = cluster.nodes.map(({ ws }) => `ws://${ws}/mqtt`);
    return { ...(await new Backend(api, id).credential()), edges: [], listeners };
  }
}

/** Sets the fallback's webhook, and returns a function that waits for a push's deadline and for its posts. */
async function receiveFallbacks(): Promise<(push: string) => Promise<string[]>> {
  type Item = { key: string; push: number; terminal: string };
  const items = new Map<string, Item>();
  const server = createServer(async (request, response) => {
    const { data } = (await json(request)) as { data: { items: Item[] } };
    for (const item of data.items) items.set(item.key, item);
    response.writeHead(204).end();
  });
  onTestFinished(() => server.close().closeAllConnections());
  await cluster.command('webhook', 'set', '--fallback', `http://127.0.0.1:${await listen(server)}/`);
  return (push) =>
    eventually(async () => {
      const { fallback } = await api.get<{ fallback: object }>(`/pushes/${push}`);
      const posted = [...items.values()].filter((item) => `${item.push}` === push);
      expect(fallback).toMatchObject({ waiting: false, handedOver: `${posted.length}` });
      return posted.map(({ terminal }) => terminal).sort();
    });
}

async function send(): Promise<string> {
  const texts = JSON.stringify({ es: { title: TITLES.es, body: 'Texto' } });
  const { push } = await cluster.command<{ push: number }>(
    ...['push', '--to', 'tag:plan=gold', '--title', TITLES.en, '--body', 'Text', '--texts', texts],
    ...['--wake', '--fallback-after', FALLBACK_AFTER],
  );
  return `${push}`;
}

async function expectStatus(push: string, counts: Record<string, number>): Promise<void> {
  const expected = Object.fromEntries(Object.entries(counts).map(([name, count]) => [name, `${count}`]));
  await eventually(async () => {
    const status = await api.get<{ wake: object }>(`/pushes/${push}`);
    expect({ ...status, ...status.wake }).toMatchObject(expected);
  });
}

test('1,000 imported devices show each push once while a third are updated, and status and fallbacks agree', async () => {
  const apps = (['webpush', 'fcm', 'apns'] as const).map((service) => new App(service));
  const onEach: App['onEach'] = async (...args) => void (await Promise.all(apps.map((app) => app.onEach(...args))));
  const ids = (installs: Install[]): string[] => installs.map(({ id }) => id).sort();
  const handedOver = await receiveFallbacks();

  const all = Array.from({ length: 1000 }, (_, n) => new Install(n));
  const reachable = all.filter((it) => it.isReachable);
  const gone = all.filter((it) => it.isSubscribed && it.address.isGone);
  const native = reachable.filter((it) => !it.isUpdated);
  const late = reachable.filter((it) => it.isLate);
  const away = reachable.filter((it) => it.isAway);
  const present = reachable.filter((it) => it.isUpdated && !it.isAway);
  const marks = { woken: reachable.length, unwakeable: gone.length };

  const file = join(inject('directory'), 'export.csv');
  writeFileSync(file, [HEADER, ...all.map(({ row }) => row), ''].join('\n'));
  expect(await cluster.command('import', file)).toMatchObject({ imported: { added: all.length } });

  const first = await send();
  await expectStatus(first, { ...marks, sent: reachable.length, delivered: 0, pending: gone.length });
  for (const install of reachable) if (!install.isLate) install.showNatively(0);

  const wake = (position: number) => async (install: Install, driver: Driver) =>
    driver.call('wake', await install.address.delivery(position));
  await onEach(late, wake(0));
  await onEach(
    all.filter((it) => it.isUpdated),
    ({ address }, driver) => eventually(() => driver.call('register', address.registration)),
  );
  // A service may repeat a wake.
  await onEach(late, wake(0));

  const second = await send();
  await onEach(present, wake(1));
  const reported = { delivered: present.length, displayed: present.length };
  await expectStatus(second, { ...marks, ...reported, sent: native.length, pending: gone.length + away.length });
  for (const install of native) install.showNatively(1);

  expect(await handedOver(first)).toEqual(ids(gone));
  expect(await handedOver(second)).toEqual(ids([...gone, ...away]));
  await onEach(away, wake(1));
  const updated = present.length + away.length;
  await expectStatus(second, { sent: native.length, delivered: updated, displayed: updated, pending: gone.length });
  // Only a library's report turns `sent` into `delivered`.
  const confirmed = { delivered: late.length, displayed: late.length };
  await expectStatus(first, { ...confirmed, sent: reachable.length - late.length, pending: gone.length });

  for (const { id, address, screen, language, isReachable, isLate, isUpdated } of all) {
    const shown = (push: string, isOurs: boolean) => ({
      push,
      title: TITLES[language],
      by: isOurs ? 'Carillon' : 'OneSignal',
    });
    expect(screen, id).toEqual(isReachable ? [shown(first, isLate), shown(second, isUpdated)] : []);
    expect(address.wakes, id).toHaveLength(screen.length);
  }
}, 900_000);
