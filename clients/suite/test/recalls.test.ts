import { assert, describe, expect, vi } from 'vitest';
import { channels, test } from '../src/fixtures';

describe.concurrent.each(channels)('recalls over %s', (channel) => {
  test('3.1 a recall is handled once, even across a restart', async ({ device, backend }) => {
    await device.start(channel);
    const first = await device.receive();
    await backend.recall(first);
    await device.until(() => assert.isNotEmpty(device.recalls));
    const second = await device.receive();
    await device.restart();
    await backend.recall(second);
    await device.until(() => expect(device.recalls.at(-1)?.id).toBe(second));
    expect(device.recalls).toEqual(device.pushes.map(({ id, tag }) => ({ id, tag })));
  });

  test('3.1 a recall whose handler fails is handled again', async ({ device, backend }) => {
    await device.start(channel);
    device.onRecall = vi.fn().mockImplementationOnce(() => assert.fail('the screen is busy'));
    const id = await device.receive();
    await backend.recall(id);
    await device.until(() => assert.isNotEmpty(device.recalls));
    await device.receive();
    await device.restart();
    await device.until(() => expect(device.recalls.slice(0, 2)).toMatchObject([{ id }, { id }]));
  });

  test('3.2 a client that was away learns of recalls, but only of pushes that it has', async ({ device, backend }) => {
    await device.start(channel);
    const id = await device.receive();
    device.network.cut();
    await device.restart();
    await backend.recall(await backend.push());
    await backend.recall(id);
    device.network.restore();
    await device.until(() => assert.isNotEmpty(device.recalls));
    const last = await device.receive();
    expect(device.recalls).toMatchObject([{ id }]);
    expect(device.handled).toEqual([id, last]);
  });

  test('3.4 a recall push is acknowledged, and never handled', async ({ device }) => {
    await device.start(channel);
    const properties = { contentType: 'application/vnd.carillon.recall' };
    await device.receive({ notification: undefined, topic: 'notifications/recall', properties });
    const last = await device.receive();
    expect(device.handled).toEqual([last]);
  });

  test('3.3 recalling a replaced push leaves its successor', async ({ device, backend }) => {
    await device.start(channel);
    const replaced = await device.receive({ collapseKey: 'score' });
    await device.receive({ collapseKey: 'score' });
    const id = await device.receive();
    await backend.recall(replaced);
    await backend.recall(id);
    await device.until(() => assert.isNotEmpty(device.recalls));
    await device.receive();
    expect(device.recalls).toMatchObject([{ id }]);
  });
});
