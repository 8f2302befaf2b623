import { execFile, execFileSync, spawn } from 'node:child_process';
import { closeSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

const SCRIPT = join(import.meta.dirname, '../../../scripts/cluster.sh');

export interface Node {
  id: number;
  pid: number;
  api: string;
  http: string;
  ws: string;
  log: string;
}

/** Three nodes of scripts/cluster.sh, which may send wakes to the suite. */
export class Cluster {
  private readonly env: NodeJS.ProcessEnv;

  constructor(private readonly directory: string) {
    this.env = {
      ...process.env,
      CARILLON_DRAIN__STOP_WITHIN: '0s',
      CARILLON_WAKE__ALLOW_NETWORKS: '127.0.0.1/32',
      CARILLON_WAKE__CA: join(directory, 'certs/ca.pem'),
    };
  }

  get nodes(): Node[] {
    return this.description().nodes;
  }

  read(file: string): string {
    return readFileSync(join(this.directory, file), 'utf8');
  }

  /** Runs `carillon` as the administrator. */
  async command<T>(...args: string[]): Promise<T> {
    const env = {
      CARILLON_API: this.nodes.map(({ api }) => api).join(),
      CARILLON_CA: join(this.directory, 'certs/ca.pem'),
      CARILLON_TOKEN: `@${join(this.directory, 'admin.token')}`,
      PATH: process.env.PATH,
    };
    const { stdout } = await promisify(execFile)(process.env.CARILLON!, [...args, '--json'], { env, timeout: 120_000 });
    return JSON.parse(stdout);
  }

  up(): void {
    const port = process.env.SUITE_BASE_PORT;
    execFileSync(SCRIPT, ['up', '--dir', this.directory, ...(port ? ['--base-port', port] : [])], { env: this.env });
  }

  down(): void {
    execFileSync(SCRIPT, ['down', '--dir', this.directory]);
  }

  /** Starts a killed node, and records its process for `down`. */
  restart(node: Node): void {
    const config = join(this.directory, `node-${node.id}/carillon.toml`);
    const log = openSync(node.log, 'a');
    const child = spawn(process.env.CARILLON!, ['node', '--config', config], {
      env: this.env,
      stdio: ['ignore', log, log],
    });
    child.unref();
    closeSync(log);
    const nodes = this.nodes.map((other) => (other.id === node.id ? { ...other, pid: child.pid } : other));
    writeFileSync(join(this.directory, 'cluster.json'), JSON.stringify({ ...this.description(), nodes }));
  }

  private description(): { nodes: Node[] } {
    return JSON.parse(this.read('cluster.json'));
  }
}
