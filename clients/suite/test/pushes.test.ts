import { assert, describe, expect, vi } from 'vitest';
import { eventually } from '../src/eventually';
import { channels, test } from '../src/fixtures';

describe.concurrent.each(channels)('pushes over %s', (channel) => {
  test('1.1 the handler gets content and metadata unchanged', async ({ device }) => {
    await device.start(channel);
    const notification = {
      title: '<b>Größe</b> 🔔',
      body: 'two\n"lines"',
      link: 'https://shop.example/orders/7',
      image: 'https://shop.example/parcel.png',
      data: { order: '007' },
    };
    const payload = Buffer.from([0, 255, 254, 10]).toString('base64');
    const first = await device.receive({ notification, priority: 'URGENT', collapseKey: 'order', ttlMs: 600_000 });
    const second = await device.receive({
      notification: undefined,
      topic: 'a/b',
      payload,
      properties: { contentType: 'x/y' },
    });
    expect(device.pushes).toMatchObject([
      { id: first, topic: 'notifications', notification, urgent: true, collapse_key: 'order' },
      { id: second, topic: 'a/b', payload, content_type: 'x/y', urgent: false },
    ]);
    const { time, expires, tag } = device.pushes[0]!;
    expect(expires - time).toBe(600_000);
    expect(tag).toMatch(/^[0-9a-f]{32}$/);
  });

  test('1.6 the handler gets the platform fields', async ({ device }) => {
    await device.start(channel);
    const notification = {
      title: 'Ring',
      badge: 0,
      sound: 'bell.caf',
      channel: 'calls',
      thread: 'door',
      actions: [
        { id: 'later', title: 'Later' },
        { id: 'open', title: 'Open', link: 'https://shop.example/door' },
      ],
    };
    await device.receive({ notification: { ...notification, interruption: 'INTERRUPTION_TIME_SENSITIVE' } });
    expect(device.pushes).toMatchObject([{ notification: { ...notification, interruption: 'time-sensitive' } }]);
  });

  test('1.1 a push that is released in waves keeps its own id', async ({ device }) => {
    await device.start(channel);
    const id = await device.receive({ release: { perSecond: 1 }, lateAudience: true });
    expect(device.handled).toEqual([id]);
  });

  test('1.2 3.1 a scheduled push replaces one that was accepted after it, and can be recalled', async ({
    device,
    backend,
  }) => {
    await device.start(channel);
    const release = { at: new Date(Date.now() + 3000).toISOString() };
    const scheduled = await backend.push({ collapseKey: 'order', release, topic: 'scheduled' });
    await backend.hold(scheduled);
    await device.receive({ collapseKey: 'order' });
    await backend.resume(scheduled);
    await device.until(() => assert.lengthOf(device.pushes, 2));
    const { id } = device.pushes[1]!;
    expect(device.pushes[1]).toMatchObject({ topic: 'scheduled' });
    await backend.recall(scheduled);
    await device.until(() => assert.isNotEmpty(device.recalls));
    expect(device.recalls).toMatchObject([{ id }]);
  });

  test('1.2 a push whose handler fails is handled again', async ({ device }) => {
    await device.start(channel);
    device.onPush = vi.fn().mockRejectedValueOnce(new Error('the disk is full'));
    const id = await device.receive();
    expect(device.handled).toEqual([id, id]);
  });

  test('1.2 1.5 a client that is killed in the handler gets the push again, with the same tag', async ({
    device,
    backend,
  }) => {
    await device.start(channel);
    device.onPush = vi.fn().mockReturnValueOnce(new Promise(() => {}));
    const id = await backend.push();
    const killInHandler = async (): Promise<void> => {
      await eventually(() => assert.isNotEmpty(device.handled));
      expect(await backend.status(id)).toMatchObject({ state: 'PENDING' });
      await device.restart();
    };
    await Promise.all([device.until(() => assert.isNotEmpty(device.handled)), killInHandler()]);
    await device.confirms(id);
    expect(device.pushes).toEqual([device.pushes[0], device.pushes[0]]);
  });

  test('1.3 a push whose acknowledgement is lost is not handled again', async ({ device, backend }) => {
    await device.start(channel);
    device.onPush = () => device.network.cut();
    const id = await backend.push();
    await device.until(() => assert.isNotEmpty(device.handled));
    expect(await backend.status(id)).toMatchObject({ state: 'PENDING' });
    device.network.restore();
    await device.confirms(id);
    expect(device.handled).toEqual([id]);
  });
});
