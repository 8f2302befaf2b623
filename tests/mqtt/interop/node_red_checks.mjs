// Node-RED over MQTT 5, with `mqtt in` nodes whose filters overlap: node_red_checks.mjs PACKAGES HOST:PORT
// PACKAGES is the directory in which Node-RED is installed.

import assert from 'node:assert';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const LIMIT_MS = 30_000;
const MESSAGES = 10;
const [packages, address] = process.argv.slice(2);
const load = createRequire(join(resolve(packages), 'package.json'));
const RED = load('node-red');
const mqtt = load('mqtt');

// Each session has a node for each filter. The filter's index is the QoS of its subscription.
const SESSIONS = ['clean', 'persistent'];
const FILTERS = ['hall/switch/action', 'hall/+/action', 'hall/#'];
const emitted = new Map(SESSIONS.flatMap((session) => FILTERS.map((_, qos) => [`${session}-${qos}`, []])));

function flows() {
  const [broker, port] = address.split(':');
  const nodes = SESSIONS.flatMap((session) => [
    {
      id: session,
      type: 'mqtt-broker',
      broker,
      port,
      clientid: `node-red-${session}-${process.pid}`,
      protocolVersion: '5',
      cleansession: session === 'clean',
      sessionExpiry: session === 'clean' ? '' : '600',
    },
    ...FILTERS.map((topic, qos) => ({
      id: `${session}-${qos}`,
      type: 'mqtt in',
      z: 'flow',
      broker: session,
      topic,
      qos: String(qos),
      datatype: 'utf8',
      wires: [['sink']],
    })),
  ]);
  const placed = [...nodes, { id: 'sink', type: 'debug', z: 'flow', active: false, wires: [] }];
  // Node-RED takes a node without coordinates for a configuration node.
  return [{ id: 'flow', type: 'tab' }, ...placed.map((node) => (node.z ? { ...node, x: 0, y: 0 } : node))];
}

async function untilEachNodeHas(payload) {
  const deadline = Date.now() + LIMIT_MS;
  while (![...emitted.values()].every((payloads) => payloads.includes(payload))) {
    assert(Date.now() < deadline, `not every node has emitted "${payload}": ${JSON.stringify([...emitted])}`);
    await sleep(20);
  }
}

const userDir = mkdtempSync(join(tmpdir(), 'carillon-node-red-'));
process.on('exit', () => rmSync(userDir, { recursive: true, force: true }));
writeFileSync(join(userDir, 'flows.json'), JSON.stringify(flows()));

// Every subscription gets the retained message, which shows that it is in effect.
const publisher = await mqtt.connectAsync(`mqtt://${address}`, { protocolVersion: 5, reconnectPeriod: 0 });
await publisher.publishAsync(FILTERS[0], 'subscribed', { qos: 1, retain: true });

// Node-RED listens on no port, installs nothing, and contacts only the broker.
RED.init({
  userDir,
  flowFile: 'flows.json',
  httpAdminRoot: false,
  httpNodeRoot: false,
  credentialSecret: false,
  telemetry: { enabled: false, updateNotification: false },
  externalModules: { autoInstall: false, palette: { allowInstall: false }, modules: { allowInstall: false } },
  logging: { console: { level: 'warn' } },
});
RED.hooks.add('onSend', (events) => events.forEach(({ source, msg }) => emitted.get(source.id).push(msg.payload)));
await RED.start();
await untilEachNodeHas('subscribed');
console.log('OK retained');

for (const qos of [0, 1, 2]) {
  emitted.forEach((payloads) => payloads.splice(0));
  const published = Array.from({ length: MESSAGES }, (_, n) => `${qos}-${n}`);
  for (const payload of published) await publisher.publishAsync(FILTERS[0], payload, { qos });
  await untilEachNodeHas(published.at(-1));
  emitted.forEach((payloads, node) => assert.deepStrictEqual({ node, payloads }, { node, payloads: published }));
  console.log(`OK qos_${qos}`);
}

await publisher.endAsync();
await RED.stop();
process.exit(0);
