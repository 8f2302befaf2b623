import { readFileSync } from 'node:fs';
import { expect, type APIRequestContext } from '@playwright/test';
import mqtt from 'mqtt';

const dir = process.env.CONSOLE_CLUSTER;
if (!dir) throw new Error('Run these tests with scripts/check-console.sh, which starts their cluster.');

const { nodes } = JSON.parse(readFileSync(`${dir}/cluster.json`, 'utf8')) as { nodes: { api: string; mqtt: string }[] };

export const origin = `https://${nodes[1]!.api}`;
export const mqttUrl = `mqtt://${nodes[0]!.mqtt}`;
export const pem = (name: string) => readFileSync(`${dir}/certs/${name}.pem`, 'utf8');
export const adminToken = readFileSync(`${dir}/admin.token`, 'utf8').trim();

export const MARKUP = '<img src=x onerror=alert(1)>';
export const ODD_ID = `a/b:c#d%2F?${MARKUP}`;

export const ONLINE = Array.from({ length: 30 }, (_, index) => `tv-${index + 10}`);
const OFFLINE = [ODD_ID, ...Array.from({ length: 29 }, (_, index) => `old-${index + 10}`)];

/** The terminals of the app `default`: those with fw=2.4 are connected over MQTT, those with fw=1.2 are not. */
export class Fleet {
  private readonly clients: mqtt.MqttClient[] = [];
  private readonly received: { id: string; topic: string; payload: Buffer }[] = [];

  constructor(private readonly request: APIRequestContext) {}

  async call<T>(method: string, path: string, data?: object): Promise<T> {
    const headers = { authorization: `Bearer ${adminToken}` };
    const response = await this.request.fetch(origin + path, { method, data, headers });
    expect(response.ok(), await response.text()).toBe(true);
    return response.json();
  }

  post<T>(path: string, data: object) {
    return this.call<T>('POST', path, data);
  }

  async push(expression: string, topic: string, more: object = {}) {
    return (
      await this.post<{ push: string }>('/v1/pushes', { audience: { expression }, topic, text: 'hello', ...more })
    ).push;
  }

  async token(name: string, scope: string, app = '') {
    return this.post<{ token: string; id: string }>('/v1/tokens', { name, scopes: [scope], app });
  }

  async start() {
    const terminals = [
      ...ONLINE.map((id) => ({ id, alias: `owner-${id}`, tags: { fw: '2.4', city: 'San José' } })),
      ...OFFLINE.map((id) => ({ id, alias: MARKUP, tags: { fw: '1.2', city: 'San José', note: MARKUP } })),
    ];
    await this.post('/v1/terminals', { terminals });
    await this.call('PUT', '/v1/audiences/outdated', { audience: { expression: 'tag:fw<2' } });
    await this.post('/v1/optOuts', { category: 'marketing', ids: [ODD_ID], aliases: ['owner-tv-10'] });
    await Promise.all(ONLINE.map(async (id, index) => this.connect(id, await this.password(id), index % nodes.length)));
  }

  async password(id: string, app = 'default') {
    const { credentials } = await this.post<{ credentials: [{ token: string }] }>(
      '/v1/terminals:issueCredentialsPage',
      { app, ids: [id] },
    );
    return credentials[0].token;
  }

  /** An offline terminal connects until it has this push, and leaves again. */
  async lookIn(id: string, push: string) {
    const client = await this.connect(id, await this.password(id));
    const state = async () => (await this.call<{ state: string }>('GET', `/v1/pushes/${push}/terminals/${id}`)).state;
    await expect.poll(state).toBe('DELIVERED');
    await client.endAsync();
  }

  /** A terminal that is sent away comes back at the first node. */
  async connect(id: string, password: string, node = 0, app = 'default') {
    const client = await mqtt.connectAsync(`mqtt://${nodes[node]!.mqtt}`, {
      clientId: id,
      username: app,
      password,
      protocolVersion: 5,
      reconnectPeriod: 200,
      reconnectOnConnackError: true,
    });
    client.on('close', () => (client.options.port = Number(nodes[0]!.mqtt.split(':')[1])));
    client.on('error', () => {});
    client.on('message', (topic, payload) => this.received.push({ id, topic, payload }));
    await client.subscribeAsync('down/+/all', { qos: 1 });
    this.clients.push(client);
    return client;
  }

  got(topic: string) {
    return this.received.filter((message) => message.topic === topic);
  }

  async stop() {
    await Promise.all(this.clients.map((client) => client.endAsync(true)));
  }
}
