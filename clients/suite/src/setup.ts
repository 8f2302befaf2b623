// Runs once: asks the driver for its capabilities, and starts the cluster.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestProject } from 'vitest/node';
import { Cluster } from './cluster';
import { Driver, type Capability } from './driver';

declare module 'vitest' {
  interface ProvidedContext {
    directory: string;
    capabilities: Capability[];
  }
}

export default async function setup(project: TestProject): Promise<void> {
  for (const name of ['CARILLON', 'DRIVER']) {
    if (!process.env[name]) throw new Error(`${name} is not set: see clients/suite/README.md`);
  }
  const directory = mkdtempSync(join(tmpdir(), 'carillon-suite-'));
  const cluster = new Cluster(directory);
  // Unlike a teardown function, this also runs after Ctrl-C.
  process.once('exit', () => {
    cluster.down();
    if (process.exitCode === 1) console.error(`The nodes' logs and the drivers' stores are in ${directory}`);
    else rmSync(directory, { recursive: true });
  });

  const driver = new Driver({}, () => {});
  const capabilities = await driver.open(mkdtempSync(join(directory, 'probe-'))).finally(() => driver.kill());
  if (!capabilities.includes('mqtt') && !capabilities.includes('inbox')) {
    throw new Error('The driver has neither the capability mqtt nor inbox, so no test would run.');
  }
  cluster.up();
  project.provide('directory', directory);
  project.provide('capabilities', capabilities);
}
