import { assert, describe, expect, vi } from 'vitest';
import type { Credential } from '../src/backend';
import { Device } from '../src/device';
import { eventually } from '../src/eventually';
import { can, cluster, services, test } from '../src/fixtures';

function expiry(credential: Credential): Promise<void> {
  return eventually(() => assert.isAbove(Date.now() / 1000, Number(credential.expires) + 1));
}

describe.runIf(can('mqtt')).concurrent('the connection', () => {
  test('4.1 4.2 pushes keep arriving after the first credential has expired', async ({ device, backend }) => {
    const short = await backend.credential(3);
    device.onCredential = vi.fn(device.onCredential).mockResolvedValueOnce(short);
    await device.start('mqtt');
    const before = await device.receive();
    await expiry(short);
    await eventually(() => assert.isAbove(vi.mocked(device.onCredential).mock.calls.length, 1));
    const after = await device.receive();
    expect(device.handled).toEqual([before, after]);
  });

  test('4.2 a credential that only the node knows to be expired is replaced', async ({ device, backend }) => {
    const expired = await backend.credential(1);
    await expiry(expired);
    const { expires } = await backend.credential();
    device.onCredential = vi.fn(device.onCredential).mockResolvedValueOnce({ ...expired, expires });
    await device.start('mqtt');
    await eventually(() => assert.isAbove(vi.mocked(device.onCredential).mock.calls.length, 1));
    await device.receive();
  });

  test('4.2 a credential callback that fails is called again', async ({ device }) => {
    device.onCredential = vi.fn(device.onCredential).mockRejectedValueOnce(new Error('the backend is down'));
    await device.start('mqtt');
    await device.receive();
  });

  test('4.3 a client that is kicked connects again', async ({ device, backend }) => {
    await device.start('mqtt');
    await device.receive();
    device.states.length = 0;
    await backend.act('kick');
    await device.reaches('online');
    expect(device.states).toContain('offline');
    await device.receive();
  });

  test.for(['revoked', 'deleted'])('4.4 a terminal that is %s is signed out', async (how, { device, backend }) => {
    // Like a real backend, this one issues no credential afterwards.
    const credential = await backend.credential();
    device.onCredential = async () => credential;
    await device.start('mqtt');
    await (how === 'revoked' ? backend.act('revoke') : backend.delete());
    await device.reaches('signed-out');
  });

  test('4.5 a client that is taken over leaves the pushes to the other', async ({
    device,
    backend,
    onTestFinished,
  }) => {
    await device.start('mqtt');
    await device.receive();
    const other = new Device(cluster, backend, services);
    onTestFinished(() => other.close());
    await other.open();
    await other.start('mqtt');
    await device.reaches('taken-over');
    const id = await other.receive();
    expect(other.handled).toEqual([id]);
    expect(device.states.at(-1)).toBe('taken-over');
  });
});
