import { assert, describe, expect, vi } from 'vitest';
import { eventually } from '../src/eventually';
import { can, cluster, test } from '../src/fixtures';

describe.runIf(can('inbox')).concurrent('the inbox', () => {
  test('5.1 5.2 a restarted client fetches after its credential has expired, without a new one', async ({
    device,
    backend,
  }) => {
    let [ttlS, expires] = [1, 0];
    device.onCredential = async () => {
      // Each attempt gets longer, in case the machine is slow.
      const credential = await backend.credential((ttlS *= 2));
      expires = Number(credential.expires);
      return credential;
    };
    await device.start('inbox');
    device.onCredential = vi.fn();
    await device.restart();
    await eventually(() => assert.isAbove(Date.now() / 1000, expires + 1));
    await device.receive();
    expect(device.onCredential).not.toHaveBeenCalled();
  });

  test('5.3 one fetch handles and reports all pages, in order', async ({ device, backend }) => {
    await device.start('inbox');
    const large = { notification: undefined, topic: 'large', text: 'x'.repeat(40_000) };
    const ids = [await backend.push(large), await backend.push(large), await backend.push(large)];
    await eventually(() => device.call('fetch'));
    expect(device.handled).toEqual(ids);
    for (const id of ids) expect(await backend.status(id)).toMatchObject({ state: 'DELIVERED' });
  });

  test('5.4 a fetch reaches the only reachable node, and fails without any', async ({ device }) => {
    await device.start('inbox');
    for (const { id } of cluster.nodes) {
      device.network.cut({ except: id });
      await device.call('fetch').catch(() => {});
      expect(device.network.lastNode).toBe(id);
    }
    device.network.cut();
    await expect(device.call('fetch')).rejects.toThrow();
  });

  test('5.5 5.7 a client whose secret is void gets its pushes by registering again', async ({ device, backend }) => {
    await device.start('inbox');
    await backend.act('logOut');
    const id = await backend.push();
    await expect(device.call('fetch')).rejects.toThrow();
    expect(device.handled).toEqual([]);
    await eventually(async () => {
      await device.start('inbox');
      expect(device.handled).toEqual([id]);
    });
  });

  test('5.8 a change of the permission is reported without a credential', async ({ device, backend }) => {
    await eventually(() => device.call('register', { ...device.address.registration, muted: true }));
    expect(await backend.address()).toMatchObject({ muted: true });
    device.onCredential = vi.fn();
    for (const muted of [false, true]) {
      await eventually(() => device.call('permission', { muted }));
      await eventually(async () => {
        await device.call('fetch');
        expect(await backend.address()).toMatchObject({ service: 'webpush', muted });
      });
    }
    expect(device.onCredential).not.toHaveBeenCalled();
  });

  test('5.6 a logout removes the address', async ({ device, backend }) => {
    await eventually(async () => {
      await device.start('inbox');
      expect(await backend.hasAddress()).toBe(true);
      await device.call('logout');
    });
    expect(await backend.hasAddress()).toBe(false);
  });

  test('5.6 a logout while offline erases the secret', async ({ device, backend }) => {
    await device.start('inbox');
    await backend.push();
    device.network.cut();
    await device.call('logout').catch(() => {});
    await device.restart();
    device.network.restore();
    await device.call('fetch').catch(() => {});
    expect(device.handled).toEqual([]);
  });
});
