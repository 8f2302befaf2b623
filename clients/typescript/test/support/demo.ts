// Runs scripts/demo-web.sh: a real node, and the example.

import { execFile, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

export const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
export const CARILLON = process.env.CARILLON ?? 'carillon';
export const run = promisify(execFile);

export interface Demo {
  url: string;
  /** Points the command line at the node. */
  env: NodeJS.ProcessEnv;
  output(): string;
  type(line: string): void;
  cli<T = Record<string, unknown>>(...args: string[]): Promise<T>;
  /** Pushes a notification, and returns its id. */
  push(terminal: string, title: string, ...flags: string[]): Promise<string>;
  stop(): Promise<void>;
}

export async function startDemo(settings: NodeJS.ProcessEnv = {}, attempts = 5): Promise<Demo> {
  // Below the ports of outgoing connections and of scripts/cluster.sh.
  const port = randomInt(1200, 1600) * 10;
  const child = spawn(`${ROOT}scripts/demo-web.sh`, {
    env: { ...process.env, ...settings, PORT: `${port}`, BROWSER: 'none' },
  });
  const exited = once(child, 'close');
  let output = '';
  await new Promise<unknown>((resolve, reject) => {
    exited.then(resolve, reject);
    child.stderr.setEncoding('utf8').on('data', (text) => (output += text));
    child.stdout.setEncoding('utf8').on('data', (text) => (output += text).includes('Ctrl-C') && resolve(undefined));
  });
  const [, api, token] = /CARILLON_API=(\S+) CARILLON_TOKEN=(.+)/.exec(output) ?? [];
  if (!api) {
    if (output.includes('in use') && attempts > 1) return startDemo(settings, attempts - 1);
    throw new Error(output);
  }

  const env = { PATH: process.env.PATH, CARILLON_API: api, CARILLON_TOKEN: token };
  const cli: Demo['cli'] = async (...args) => JSON.parse((await run(CARILLON, [...args, '--json'], { env })).stdout);
  return {
    url: `http://localhost:${port}`,
    env,
    cli,
    output: () => output,
    type: (line) => child.stdin.write(`${line}\n`),
    push: async (terminal, title, ...flags) =>
      `${(await cli('push', '--to', `terminal:${terminal}`, '--title', title, ...flags)).push}`,
    async stop() {
      child.kill();
      await exited;
    },
  };
}
