import mqtt from 'mqtt';
import { mqttUrl } from './cluster';
import { test as base } from './fixtures';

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
