import { describe, expect } from 'vitest';
import { eventually } from '../src/eventually';
import { can, channels, test } from '../src/fixtures';

const SIGNAL = { wake: { form: 'SIGNAL', placeholder: 'Something new' } };

describe.runIf(can('wake')).concurrent('wakes', () => {
  test('6.1 7.2 every kind of content is handled offline, and reported later', async ({ device, backend }) => {
    await device.start('inbox');
    device.network.cut();
    const contents = [
      { notification: { title: 'Größe 🔔', body: 'x'.repeat(2000) } },
      { notification: { title: 'Declarative', link: 'https://shop.example/orders/7' } },
      { topic: 'bytes', payload: 'AP/+AA==' },
    ];
    for (const content of contents) {
      const wake = { form: content.notification?.link ? 'DECLARATIVE' : 'SEALED' };
      const { id, body } = await device.captureWake({ wake, notification: undefined, ...content });
      await device.wake(body);
      expect(await backend.status(id)).toMatchObject({ state: 'PENDING' });
    }
    expect(device.pushes).toMatchObject(contents);
    device.network.restore();
    for (const id of device.handled) await device.confirms(id);
    expect(device.pushes).toHaveLength(contents.length);
  });

  test.for(channels)('1.3 a wake is not handled again after a kill, nor over %s', async (channel, { device }) => {
    await device.start('inbox');
    const { id, body } = await device.captureWake();
    device.network.cut();
    await device.wake(body);
    await device.restart();
    await device.wake(body);
    device.network.restore();
    await device.start(channel);
    await device.confirms(id);
    expect(device.handled).toEqual([id]);
  });

  test('1.3 a push that arrives in all ways at once is handled once', async ({ device, backend }) => {
    await device.start('inbox');
    const { id, body } = await device.captureWake();
    // Keeps the handler open while the other copies arrive.
    device.onPush = async () => void (await backend.status(id));
    await Promise.all([device.wake(body), device.wake(body), device.confirms(id), can('mqtt') && device.start('mqtt')]);
    const last = await device.receive();
    expect(device.handled).toEqual([id, last]);
  });

  test('6.2 a sealed wake and a signal each fetch and report all that is pending', async ({ device, backend }) => {
    await device.start('inbox');
    for (const form of [{}, SIGNAL]) {
      const missed = await backend.push();
      const { id, body } = await device.captureWake(form);
      await eventually(async () => {
        expect(await device.wake(body)).toEqual({});
        for (const push of [missed, id]) expect(await backend.status(push)).toMatchObject({ state: 'DELIVERED' });
      });
    }
    expect(device.handled).toHaveLength(4);
  });

  test('6.2 3.2 a wake that arrives after its recall does not stay shown', async ({ device, backend }) => {
    await device.start('inbox');
    const { id, body } = await device.captureWake();
    await backend.recall(id);
    await eventually(async () => {
      await device.wake(body);
      expect(device.recalls.map(({ id }) => id)).toEqual(device.handled);
    });
  });

  test('6.3 a signal gives its placeholder while offline, until the push is handled', async ({ device }) => {
    await device.start('inbox');
    const { id, body } = await device.captureWake(SIGNAL);
    device.network.cut();
    expect(await device.wake(body)).toEqual({ placeholder: 'Something new' });
    expect(device.handled).toEqual([]);
    device.network.restore();
    await device.confirms(id);
    device.network.cut();
    expect(await device.wake(body)).toEqual({});
    expect(device.handled).toEqual([id]);
  });

  test('6.4 a test wake is handled every time', async ({ device, backend }) => {
    await device.start('inbox');
    await backend.act('testWake');
    const body = await device.address.take();
    await device.wake(body);
    await device.wake(body);
    expect(device.handled).toEqual(['0', '0']);
  });

  test('6.5 7.2 a damaged wake is not handled, and does not block the real one', async ({ device }) => {
    await device.start('inbox');
    const { id, body } = await device.captureWake();
    device.network.cut();
    const changed = body.with(-1, body.at(-1)! ^ 1);
    for (const damaged of [changed, body.subarray(0, 50), '', 'null', `{"id":"${id}"}`]) {
      await device.wake(Buffer.from(damaged)).catch(() => {});
    }
    expect(device.handled).toEqual([]);
    await device.wake(body);
    expect(device.handled).toEqual([id]);
  });

  test('6.6 an overtaken wake does not replace a newer notification', async ({ device }) => {
    await device.start('inbox');
    const older = await device.captureWake({ collapseKey: 'score' });
    const newer = await device.captureWake({ collapseKey: 'score' });
    device.network.cut();
    await device.wake(newer.body);
    await device.wake(older.body);
    expect(device.handled).toEqual([newer.id]);
  });

  test('5.6 a wake that arrives after a logout is not handled', async ({ device }) => {
    await device.start('inbox');
    const { body } = await device.captureWake();
    await device.call('logout').catch(() => {});
    await device.wake(body).catch(() => {});
    expect(device.handled).toEqual([]);
  });

  test('5.6 6.7 a logout still silences the library after a restart', async ({ device }) => {
    await device.start('inbox');
    const { body } = await device.captureWake();
    await device.call('logout').catch(() => {});
    await device.restart();
    await device.wake(body).catch(() => {});
    expect(device.handled).toEqual([]);
  });

  test.runIf(can('decryption'))(
    '7.1 keys survive a kill and a registration, but not a logout',
    async ({ device, backend }) => {
      await device.start('inbox');
      const [first, second] = [await device.captureWake(), await device.captureWake()];
      // Empties the inbox, so that only decryption can bring these pushes.
      for (const { id } of [first, second]) await backend.recall(id);
      await device.restart();
      await device.start('inbox');
      device.network.cut();
      await device.wake(first.body);
      await device.call('logout').catch(() => {});
      device.network.restore();
      await device.start('inbox');
      device.network.cut();
      await device.wake(second.body).catch(() => {});
      expect(device.handled).toEqual([first.id]);
    },
  );
});
