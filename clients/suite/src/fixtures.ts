import { test as base, inject } from 'vitest';
import { Api } from './api';
import { Backend } from './backend';
import { Cluster } from './cluster';
import { Device, type Channel } from './device';
import type { Capability } from './driver';
import { PushServices } from './push-services';

const LOG_LINES_MAX = 40;

export const cluster = new Cluster(inject('directory'));
export const api = new Api(cluster);
export const services = new PushServices();
await services.start(cluster, api);

export function can(capability: Capability): boolean {
  return inject('capabilities').includes(capability);
}

export const channels: Channel[] = (['mqtt', 'inbox'] as const).filter(can);

/** Gives each test a terminal and a driver of its own. */
export const test = base.extend<{ api: Api; backend: Backend; device: Device }>({
  api,
  backend: ({ api }, use) => use(new Backend(api)),
  device: async ({ backend, onTestFailed, onTestFinished, task }, use) => {
    const device = new Device(cluster, backend, services);
    onTestFinished(() => device.close());
    onTestFailed(() => console.error([task.name, ...device.log.slice(-LOG_LINES_MAX)].join('\n')));
    await device.open();
    await use(device);
  },
});
