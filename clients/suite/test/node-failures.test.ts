import { afterEach, assert, describe, expect } from 'vitest';
import type { Node } from '../src/cluster';
import { eventually } from '../src/eventually';
import { api, channels, cluster, test } from '../src/fixtures';

let killed: Node | undefined;

function leader(): Promise<number> {
  return eventually(async () =>
    Number((await api.get<{ leader?: string }>('/cluster')).leader ?? assert.fail('no leader')),
  );
}

afterEach(async () => {
  if (killed) cluster.restart(killed);
  killed = undefined;
  for (const { http } of cluster.nodes) {
    await eventually(async () => assert((await fetch(`http://${http}/readyz`)).ok));
  }
});

describe.each(channels)('node failures over %s', (channel) => {
  const rules = `1.3 2.2 ${channel === 'mqtt' ? '4.3' : '5.4'}`;

  test(`${rules} nothing is lost or repeated when the client's node, the leader, is killed`, async ({
    device,
    backend,
  }) => {
    const victim = await leader();
    device.network.cut({ except: victim });
    await device.start(channel);
    device.network.restore();
    device.onPush = async ({ id }) => {
      if (device.handled.length === 3) {
        killed = cluster.nodes.find((node) => node.id === victim)!;
        process.kill(killed.pid, 'SIGKILL');
      }
      await device.call('report', { kind: 'displayed', push: id });
    };
    const ids = await Promise.all(Array.from({ length: 10 }, () => backend.push()));
    for (const id of ids) await device.confirms(id, { displayed: true });
    ids.push(await device.receive());
    expect(device.handled.toSorted()).toEqual(ids.toSorted());
  });
});
