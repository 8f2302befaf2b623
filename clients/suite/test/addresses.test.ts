import { describe, expect } from 'vitest';
import { eventually } from '../src/eventually';
import { can, test } from '../src/fixtures';
import type { Service } from '../src/push-services';

const phones = (['fcm', 'apns'] as const).filter(can);
// A library that decrypts does not have the keys of a subscription that other code has made.
const importable: Service[] = can('wake') && !can('decryption') ? ['webpush', ...phones] : phones;
const notification = { title: 'Größe 🔔', body: 'Two lines', link: 'https://shop.example/7', data: { order: '007' } };

describe.concurrent.for(phones)('wakes through %s', (service) => {
  test.for(['SEALED', 'PLAIN'])('6.1 7.2 the form %s is handled offline', async (form, { device, backend }) => {
    const address = device.subscribe(service);
    await device.start('inbox');
    expect(await backend.address()).toMatchObject({ service });
    device.network.cut();
    const id = await backend.push({ notification, wake: { form } });
    await device.call('wake', await address.delivery(0));
    expect(device.pushes).toMatchObject([{ id, notification }]);
    device.network.restore();
    await device.confirms(id);
    expect(device.handled).toEqual([id]);
  });

  test('3.4 the wake of a recall removes the notification, and shows nothing', async ({ device, backend }) => {
    const address = device.subscribe(service);
    await device.start('inbox');
    const id = await backend.push({ wake: {} });
    await device.call('wake', await address.delivery(0));
    await device.confirms(id);
    await backend.recall(id, { wake: true });
    const recall = await address.delivery(1);
    device.network.cut();
    expect(await device.call('wake', recall)).toEqual({});
    device.network.restore();
    await eventually(async () => {
      expect(await device.call('wake', recall)).toEqual({});
      expect(device.recalls).toMatchObject([{ id }]);
    });
    expect(device.handled).toEqual([id]);
  });
});

describe.concurrent.for(importable)('an imported address at %s', (service) => {
  test('6.7 a wake is handled once before any registration, and reported after it', async ({ device, backend }) => {
    const address = device.subscribe(service);
    await backend.setAddress(address);
    const id = await backend.push({ notification, wake: { form: 'PLAIN' } });
    for (let time = 0; time < 2; time++) await device.call('wake', await address.delivery(0));
    expect(device.pushes).toMatchObject([{ id, notification }]);
    await device.call('report', { kind: 'opened', push: id });
    await device.start('inbox');
    await device.confirms(id, { opened: true });
    expect(device.handled).toEqual([id]);
  });

  // In the platform's format for FCM, the text is not in `data`.
  const formats = service === 'fcm' ? (['ONESIGNAL'] as const) : (['PLATFORM', 'ONESIGNAL'] as const);

  test.for(formats)('6.8 a native wake for %s is handled once', async (format, { device, backend }) => {
    const address = device.subscribe(service);
    await backend.setAddress(address, format);
    const id = await backend.push({ notification, wake: {} });
    const wake = await address.delivery(0);
    await device.call('wake', wake);
    expect(device.pushes).toMatchObject([{ id, notification }]);
    await device.call('report', { kind: 'opened', push: id });
    await device.start('inbox');
    await device.call('wake', wake);
    await device.until(async () => expect(await backend.status(id)).toMatchObject({ opened: true }));
    const last = await device.receive();
    expect(device.handled).toEqual([id, last]);
  });

  test('5.6 6.7 a logout silences a library that has never registered', async ({ device, backend }) => {
    const address = device.subscribe(service);
    await backend.setAddress(address, 'ONESIGNAL');
    await backend.push({ wake: {} });
    const wake = await address.delivery(0);
    await device.call('logout').catch(() => {});
    await device.call('wake', wake).catch(() => {});
    expect(device.handled).toEqual([]);
  });
});
