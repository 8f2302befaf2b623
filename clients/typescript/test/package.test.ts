// Uses the packed archive as a user would: outside the checkout, with the listings of the manual.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, resolve } from 'node:path';
import { build } from 'esbuild';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { launchFirefox } from './support/browsers.js';
import { CARILLON, ROOT, run, startDemo } from './support/demo.js';
import { PushService } from './support/push-service.js';

const FILES = ['page.js', 'worker.js', 'server.mjs', 'tv.mjs'];
const manual = await readFile(`${ROOT}docs/devices/typescript.md`, 'utf8');
const listings = [...manual.matchAll(/^```js\n(.*?)\n```$/gms)].map((match) => match[1]!);
let cwd: string;

beforeAll(async () => {
  cwd = await mkdtemp(`${tmpdir()}/carillon-package-`);
  await writeFile(`${cwd}/package.json`, '{"type": "module"}');
  const { stdout } = await run('npm', ['pack', `${ROOT}clients/typescript`, `${ROOT}clients/backend-typescript`], {
    cwd,
    env: { ...process.env, npm_config_loglevel: 'error' },
  });
  const archives = stdout.match(/^\S+\.tgz$/gm)!.map((name) => `./${name}`);
  await run('npm', ['install', '--prefer-offline', '--ignore-scripts', '--no-audit', ...archives], { cwd });
  await Promise.all(FILES.map((file, index) => writeFile(`${cwd}/${file}`, listings[index]!)));
});

afterAll(() => rm(cwd, { recursive: true }));

test("the manual's first notification takes 25 lines, and Firefox shows it with the tab closed", async () => {
  expect(listings.slice(0, 3).join('\n').split('\n').length).toBeLessThanOrEqual(25);
  const service = new PushService();
  onTestFinished(() => service.stop());
  const demo = await startDemo(await service.start(cwd));
  onTestFinished(demo.stop);
  // The demo takes the first six of ten ports.
  const port = Number(new URL(demo.url).port) + 6;
  const origin = `http://localhost:${port}`;
  await demo.cli('wake', 'origins', origin);
  await build({ absWorkingDir: cwd, entryPoints: FILES.slice(0, 2), bundle: true, format: 'esm', outdir: 'public' });
  const source = listings[2]!.replace('8080', `${port}`);
  const server = spawn('node', ['--input-type=module', '--eval', source], { cwd, env: demo.env, stdio: 'inherit' });
  onTestFinished(() => void server.kill());
  await expect.poll(async () => (await fetch(origin)).ok).toBe(true);

  const browser = await launchFirefox(service.port);
  onTestFinished(() => browser.close());
  await expect.poll(() => service.browser !== undefined).toBe(true);
  const tab = await browser.newPage();
  await tab.goto(origin, { timeout: 0 });
  const record = () => demo.cli('terminal', 'get', 'browser-1');
  await expect.poll(record).toMatchObject({ online: true, wake_address: { service: 'webpush' } });
  // Closing the tab earlier could lose the secret on its way to the store.
  await tab.evaluate(() => navigator.locks.request('carillon/carillon/address', () => {}));
  await tab.close();
  await expect.poll(record).toMatchObject({ online: false });

  const { push } = await demo.cli('push', '--to', 'alias:ada', '--title', 'Hello', '--wake');
  await expect.poll(() => service.wakes).toHaveLength(1);
  service.deliver(service.wakes[0]!);
  await expect.poll(() => demo.cli('status', `${push}`)).toMatchObject({ delivered: 1, displayed: 1 });
});

test("the manual's terminal has 15 lines, and receives and reports pushes of every QoS", async () => {
  expect(listings[3]!.split('\n').length).toBeLessThanOrEqual(15);
  const demo = await startDemo();
  onTestFinished(demo.stop);
  const env = { ...demo.env, PATH: `${dirname(resolve(CARILLON))}:${process.env.PATH}` };
  const terminal = spawn('node', ['tv.mjs'], { cwd, env, stdio: ['ignore', 'pipe', 'inherit'] });
  const exited = once(terminal, 'close');
  onTestFinished(() => void terminal.kill());
  let output = '';
  terminal.stdout.on('data', (data) => (output += data));
  await expect.poll(() => output).toContain('online');

  for (const qos of ['0', '1', '2']) {
    const id = await demo.push('tv-1', 'Hello', '--qos', qos);
    await expect.poll(() => output).toContain(`${id} Hello`);
    await expect
      .poll(() => demo.cli('status', id))
      .toMatchObject({ [qos === '0' ? 'sent' : 'delivered']: 1, displayed: 1 });
  }

  // A terminal that has stopped leaves no timer or socket that keeps its process alive.
  await demo.cli('terminal', 'revoke', 'tv-1');
  expect(await exited).toEqual([0, null]);
  expect(output).toContain('signed-out');
});

test("the manual's listings agree with the installed types", async () => {
  const flags = '--noEmit --strict --allowJs --checkJs --skipLibCheck --module nodenext --types node'.split(' ');
  const { stdout } = await run(`${ROOT}clients/node_modules/.bin/tsc`, [...flags, ...FILES], { cwd }).catch(
    (error) => error,
  );
  expect(stdout).toBe('');
});

test('page and worker bundle for browsers, the worker without MQTT.js', async () => {
  async function inputs(file: string): Promise<string> {
    const { metafile } = await build({
      entryPoints: [`${cwd}/${file}`],
      bundle: true,
      format: 'esm',
      write: false,
      metafile: true,
    });
    return Object.keys(metafile.inputs).join();
  }
  expect(await inputs('page.js')).toContain('node_modules/mqtt/');
  expect(await inputs('worker.js')).not.toContain('node_modules/mqtt/');
});
