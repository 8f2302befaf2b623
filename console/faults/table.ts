import mqtt from 'mqtt';
import { Http, keyPair, keySet, proxy } from './servers';
import type { Site } from './site';

export interface Switch {
  fail(): unknown;
  repair(): unknown;
}

export interface Fault {
  title: string;
  /** The labels of the alert. The finding has the same code. */
  labels: { code: string; app?: string; name?: string };
  /** What `doctor` and the console say. */
  says: RegExp;
  /** Sets the thing up in working order. */
  prepare(site: Site): Switch | Promise<Switch>;
}

const app = 'default';
const PUSH = 'push --to terminal:absent --title Hello';

async function connectOnce(site: Site, clientId: string) {
  const client = await mqtt.connectAsync(`mqtt://${site.node(2).mqtt}`, { clientId, reconnectPeriod: 0 });
  await client.endAsync();
}

function webhook(command: string, status: number, causeItem: (site: Site) => Promise<unknown>): Fault['prepare'] {
  return async (site) => {
    const receiver = await site.serve(new Http());
    const repair = () => {
      receiver.status = 200;
      return site.run(`${command} ${receiver.url}`);
    };
    await repair();
    const fail = () => {
      receiver.status = status;
      return causeItem(site);
    };
    return { fail, repair };
  };
}

/** No terminal ever uses the step. */
function loginStep(command: string, create: () => Http): Fault['prepare'] {
  return async (site) => {
    const server = await site.serve(create());
    await site.run(`${command} ${server.url} --client-id-prefix unused-`);
    return { fail: () => server.stop(), repair: () => server.start() };
  };
}

export const FAULTS: Fault[] = [
  {
    title: 'a bridge whose broker is down',
    labels: { code: 'bridge', app, name: 'old' },
    says: /bridge old: not connected/,
    async prepare(site) {
      const broker = await site.serve(proxy(Number(site.node(2).mqtt.split(':')[1])));
      await site.run(`bridge add old mqtt://127.0.0.1:${broker.port} --in unused`);
      return { fail: () => broker.stop(), repair: () => broker.start() };
    },
  },
  {
    title: 'a receipt webhook that fails',
    labels: { code: 'receipt-webhook', app },
    says: /receipt webhook: .*500/,
    prepare: webhook('webhook set', 500, (site) => site.run(PUSH)),
  },
  {
    title: 'an event webhook that a 410 has stopped',
    labels: { code: 'event-webhook', app },
    says: /event webhook: stopped.*410/,
    prepare: webhook('webhook set --events', 410, async (site) => {
      await site.run('events choose --connections');
      await connectOnce(site, 'visitor');
    }),
  },
  {
    title: 'a fallback webhook that fails',
    labels: { code: 'fallback-webhook', app },
    says: /fallback webhook: .*503/,
    prepare: webhook('webhook set --fallback', 503, (site) => site.run(`${PUSH} --fallback-after 1s`)),
  },
  {
    title: 'a push service that fails',
    labels: { code: 'wake-service', app, name: 'apns' },
    says: /push service apns: wakes fail/,
    async prepare(site) {
      const key = site.file('apns.p8', keyPair().privateKey.export({ format: 'pem', type: 'pkcs8' }));
      await site.run(`wake set apns --key-file ${key} --key-id ABCDEFGHIJ --team-id ABCDEFGHIJ --topic org.example`);
      await site.run(`terminal address absent --apns ${'ab'.repeat(32)}`);
      const wake = (status: number) => {
        site.apns.status = status;
        return site.run('wake test absent');
      };
      await wake(200);
      return { fail: () => wake(503).catch(() => {}), repair: () => wake(200) };
    },
  },
  {
    title: 'a login hook that is down',
    labels: { code: 'login-hook', app, name: 'accounts' },
    says: /login step accounts: the hook cannot be reached/,
    prepare: loginStep('login add hook --name accounts', () => new Http()),
  },
  {
    title: 'a trace collector that refuses spans',
    labels: { code: 'trace-collector' },
    says: /trace collector: .*404/,
    prepare: ({ collector }) => ({ fail: () => (collector.status = 404), repair: () => (collector.status = 200) }),
  },
  {
    title: 'an edge that died',
    labels: { code: 'edge-lost', name: '4' },
    says: /edge 4: .*died/i,
    prepare: (site) => ({ fail: () => site.kill(4), repair: () => site.restart(4) }),
  },
  {
    title: 'a token about to expire',
    labels: { code: 'token-expiry', app, name: 'shop' },
    says: /API token shop: expires within 1 h/,
    prepare: (site) => ({
      fail: () => site.run('token shop --scope send --ttl 3601s'),
      repair: () => site.run('token shop --scope send --ttl 30d'),
    }),
  },
  {
    title: 'a backup schedule that has stopped',
    labels: { code: 'backup-age' },
    says: /no new backup/,
    async prepare(site) {
      const backUp = () => site.run(`backup --unencrypted --out ${site.dir}/${Date.now()}.backup`);
      const schedule = () => setInterval(() => void backUp().catch(() => {}), 4_000).unref();
      await backUp();
      const timer = schedule();
      return { fail: () => clearInterval(timer), repair: schedule };
    },
  },
  {
    title: "another cluster's node 1 at the address of node 1",
    labels: { code: 'two-clusters', name: '1' },
    says: /node 1: a node of another cluster/i,
    prepare: (site) => ({
      fail: () =>
        site.restart(1, {
          CARILLON_NODE__DATA_DIR: `${site.dir}/other/node-1/data`,
          CARILLON_CLUSTER__SEEDS: site.node(1).link,
        }),
      repair: () => site.restart(1),
    }),
  },
  {
    title: 'a key set that cannot be fetched',
    labels: { code: 'key-set', app, name: 'issuer' },
    says: /key set of the login step issuer: cannot be fetched/,
    prepare: loginStep('login add jwt --name issuer --audience mqtt --jwks', keySet),
  },
];
