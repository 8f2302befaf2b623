// Uses the packed archive as a user would: outside the checkout, with the listings of the manual.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, resolve } from 'node:path';
import { build } from 'esbuild';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { CARILLON, ROOT, run, startDemo } from './support/demo.js';

const FILES = ['tv.mjs', 'page.js', 'worker.js'];
const manual = await readFile(`${ROOT}docs/devices/typescript.md`, 'utf8');
const listings = [...manual.matchAll(/^```js\n(.*?)\n```$/gms)].map((match) => match[1]!);
let cwd: string;

beforeAll(async () => {
  cwd = await mkdtemp(`${tmpdir()}/carillon-package-`);
  await writeFile(`${cwd}/package.json`, '{"type": "module"}');
  const { stdout } = await run('npm', ['pack', `${ROOT}clients/typescript`], {
    cwd,
    env: { ...process.env, npm_config_loglevel: 'error' },
  });
  await run('npm', ['install', '--prefer-offline', '--ignore-scripts', '--no-audit', `./${stdout.trim()}`], { cwd });
  await Promise.all(FILES.map((file, index) => writeFile(`${cwd}/${file}`, listings[index]!)));
});

afterAll(() => rm(cwd, { recursive: true }));

test("the manual's terminal has 15 lines, and receives and reports pushes of every QoS", async () => {
  expect(listings[0]!.split('\n').length).toBeLessThanOrEqual(15);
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
