import { describe, expect } from 'vitest';
import { channels, test } from '../src/fixtures';

describe.concurrent.each(channels)('reports over %s', (channel) => {
  test('2.1 a push can be reported from its handler, and after a restart', async ({ device, backend }) => {
    await device.start(channel);
    device.onPush = ({ id }) => device.call('report', { kind: 'displayed', push: id });
    const push = await backend.push();
    await device.confirms(push, { displayed: true, opened: false });
    await device.restart();
    await device.call('report', { kind: 'opened', push });
    await device.confirms(push, { opened: true });
  });

  test('2.6 the button that opened a push is counted', async ({ device, backend }) => {
    await device.start(channel);
    const actions = ['later', 'open'].map((id) => ({ id, title: id }));
    const push = await device.receive({ notification: { title: 'Ring', actions } });
    await device.call('report', { kind: 'opened', push, button: 2 });
    await device.confirms(push, { opened: true });
    expect(await backend.clicks(push)).toEqual({ later: '0', open: '1' });
  });

  test('2.2 2.3 over 100 reports that were made offline survive a kill', async ({ device, backend }) => {
    await device.start(channel);
    const ids = await Promise.all(Array.from({ length: 110 }, () => backend.push()));
    await device.receive();
    device.network.cut();
    await Promise.all(ids.map((push) => device.call('report', { kind: 'opened', push })));
    await device.restart();
    device.network.restore();
    await device.until(async () => {
      for (const id of ids) expect(await backend.status(id)).toMatchObject({ state: 'DELIVERED', opened: true });
    });
    expect(device.handled).toHaveLength(ids.length + 1);
  });
});
