import { describe, expect } from 'vitest';
import { eventually } from '../src/eventually';
import { channels, test } from '../src/fixtures';

describe.concurrent.each(channels)('the profile over %s', (channel) => {
  test('2.4 language and time zone reach the cluster, and an omitted one is kept', async ({ device, backend }) => {
    await device.start(channel);
    await eventually(() => device.call('profile', { language: 'pt_br', time_zone: 'Asia/Tokyo' }));
    await eventually(() => device.call('profile', { time_zone: 'Asia/Calcutta' }));
    const wanted = { language: 'pt-BR', timeZone: 'Asia/Kolkata' };
    await eventually(async () => expect(await backend.profile()).toMatchObject(wanted));
  });

  test('2.5 a refused value holds up neither pushes nor later values', async ({ device, backend }) => {
    await device.start(channel);
    await device.call('profile', { language: 'Portuguese' }).catch(() => {});
    await device.receive();
    await eventually(() => device.call('profile', { time_zone: 'UTC' }));
    await eventually(async () => expect(await backend.profile()).toMatchObject({ timeZone: 'UTC' }));
  });
});
