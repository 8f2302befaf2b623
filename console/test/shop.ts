import type { MqttClient } from 'mqtt';
import { test as base } from './fixtures';
import type { Fleet } from './cluster';

const TERMINALS = [
  { id: 'phone-1', alias: 'user-1', language: 'pt-BR', timeZone: 'America/Sao_Paulo', tags: { plan: 'plus' } },
  { id: 'tablet-1', alias: 'user-1', language: 'pt-BR', tags: { plan: 'plus' } },
  { id: 'phone-2', alias: 'user-2', language: 'es', tags: { plan: 'plus' } },
  { id: 'phone-3', alias: 'user-3', tags: { plan: 'plus' } },
  {
    id: 'away-4',
    alias: 'user-4',
    language: 'ja',
    timeZone: 'Asia/Tokyo',
    quietHours: '22:00-07:00',
    tags: { plan: 'plus' },
  },
];

/** An app for one test: four users with five terminals, all but the last of which are connected. */
class Shop {
  private readonly clients = new Map<string, MqttClient>();

  constructor(
    private readonly fleet: Fleet,
    readonly app: string,
  ) {}

  async start(): Promise<void> {
    const { fleet, app } = this;
    await fleet.post('/v1/apps', { name: app });
    await fleet.post('/v1/terminals', { app, terminals: TERMINALS });
    for (const { id } of TERMINALS.slice(0, -1))
      this.clients.set(id, await fleet.connect(id, await fleet.password(id, app), 0, app));
  }

  async token(): Promise<string> {
    return (await this.fleet.token('marketing', 'admin', this.app)).token;
  }

  push(title: string, more: object = {}): Promise<string> {
    return this.fleet.push('all', 'offers', { app: this.app, text: undefined, notification: { title }, ...more });
  }

  async publish(id: string, topic: string, payload: string): Promise<void> {
    await this.clients.get(id)!.publishAsync(topic, payload, { qos: 1 });
  }

  open(id: string, push: string): Promise<void> {
    return this.publish(id, '$carillon/opened', push);
  }

  click(id: string, push: string, position: number): Promise<void> {
    return this.publish(id, '$carillon/opened', `${push}/${position}`);
  }

  async stop(): Promise<void> {
    await Promise.all([...this.clients.values()].map((client) => client.endAsync()));
  }
}

export const test = base.extend<{ shop: Shop }>({
  shop: async ({ fleet }, use, { testId }) => {
    const shop = new Shop(fleet, `store-${testId.slice(-8)}`);
    await shop.start();
    await use(shop);
    await shop.stop();
  },
});
