import { execFile, spawn } from 'node:child_process';
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { promisify } from 'node:util';
import { expect } from '@playwright/test';
import { Http, http2, type Peer } from './servers';

const exec = promisify(execFile);
const ROOT = `${import.meta.dirname}/../..`;

type Node = { pid: number } & Record<'api' | 'http' | 'link' | 'mqtt' | 'log', string>;
export type Finding = Record<'severity' | 'code' | 'what' | 'advice', string>;

/** Three control nodes and two edges, watched by a Prometheus with the shipped rules. Node 2 is never stopped. */
export class Site {
  readonly dir = mkdtempSync(`${tmpdir()}/carillon-faults.`);
  readonly collector = new Http();
  apns!: Http;
  private readonly peers: Peer[] = [];
  private nodes: Node[] = [];
  private env = process.env;
  private program = '';
  private prometheus = { pid: 0, address: '' };

  async start() {
    // This cluster leaves the data directory of another node 1, and a certificate for the push service.
    await this.up('other', '--control', '1');
    this.program = commandLine(this.node(1).pid).split('\0')[0]!;
    await this.kill(1);
    const pem = (name: string) => readFileSync(`${this.dir}/other/node-1/certs/${name}`);
    this.apns = await this.serve(http2(pem('node.pem'), pem('node.key')));
    // One body serves as the response to both the login and a message.
    const accepted = JSON.stringify({ access_token: 'token', expires_in: 3600, name: 'message' });
    const fcm = await this.serve(http2(pem('node.pem'), pem('node.key'), accepted));
    this.env = {
      ...process.env,
      CARILLON_TRACES__ENDPOINT: (await this.serve(this.collector)).url,
      CARILLON_WAKE__APNS_URL: `https://localhost:${this.apns.port}`,
      CARILLON_WAKE__FCM_URL: `https://localhost:${fcm.port}`,
      CARILLON_WAKE__CA: `${this.dir}/other/certs/ca.pem`,
      CARILLON_WEBHOOK__RETRY_MAX: '2s',
      CARILLON_HEALTH__BACKUP_AGE_MAX: '20s',
      CARILLON_HEALTH__TOKEN_NOTICE: '1h',
    };
    await this.up('cluster', '--edges', '2', '--anonymous');
    await this.startPrometheus();
  }

  async stop() {
    this.peers.forEach((peer) => peer.stop());
    await Promise.all([...this.nodes, this.prometheus].map(({ pid }) => this.end(pid, 'SIGKILL')));
    rmSync(this.dir, { recursive: true, maxRetries: 5 });
  }

  node(id: number) {
    return this.nodes[id - 1]!;
  }

  get token() {
    return readFileSync(`${this.dir}/cluster/admin.token`, 'utf8').trim();
  }

  file(name: string, text: string | Buffer) {
    writeFileSync(`${this.dir}/${name}`, text);
    return `${this.dir}/${name}`;
  }

  async serve<T extends Peer>(peer: T) {
    this.peers.push(peer);
    await peer.start();
    return peer;
  }

  /** Runs a command whose arguments are separated by spaces. */
  async run(line: string) {
    const env = {
      CARILLON_API: this.node(2).api,
      CARILLON_CA: `${this.dir}/cluster/certs/ca.pem`,
      CARILLON_TOKEN: this.token,
      CARILLON_CONTEXTS: '',
    };
    return (await exec(this.program, line.split(' '), { env })).stdout;
  }

  kill(id: number, signal = 'SIGKILL') {
    return this.end(this.node(id).pid, signal);
  }

  async restart(id: number, settings: Record<string, string> = {}) {
    await this.kill(id);
    const args = ['node', '--config', `${this.dir}/cluster/node-${id}/carillon.toml`];
    this.node(id).pid = launch(this.program, args, this.node(id).log, { ...this.env, ...settings });
  }

  async findings() {
    // The exit status is 1 if there is a problem.
    const output = await this.run('doctor --json').catch((error: { stdout: string }) => error.stdout);
    return (JSON.parse(output) as { findings: Finding[] }).findings;
  }

  /** Returns the labels of the series that match. */
  async series(query: string) {
    const response = await fetch(`http://${this.prometheus.address}/api/v1/query?query=${encodeURIComponent(query)}`);
    const { data } = (await response.json()) as { data: { result: { metric: Record<string, string> }[] } };
    return data.result.map(({ metric }) => metric);
  }

  private async up(name: string, ...args: string[]) {
    const dir = `${this.dir}/${name}`;
    if (process.env.CONSOLE_BASE_PORT)
      args.push('--base-port', String(Number(process.env.CONSOLE_BASE_PORT) + (name === 'other' ? 100 : 200)));
    await exec(`${ROOT}/scripts/cluster.sh`, ['up', '--dir', dir, ...args], { env: this.env });
    this.nodes = (JSON.parse(readFileSync(`${dir}/cluster.json`, 'utf8')) as { nodes: Node[] }).nodes;
  }

  /** Only the rules' waiting times are shortened. */
  private async startPrometheus() {
    const rules = readFileSync(`${ROOT}/deploy/prometheus/carillon.rules.yml`, 'utf8');
    const targets = this.nodes.map((node) => node.http);
    const config = {
      global: { scrape_interval: '2s', evaluation_interval: '2s' },
      rule_files: [this.file('rules.yml', rules.replace(/ for: .*/g, ' for: 2s'))],
      scrape_configs: [{ job_name: 'carillon', static_configs: [{ targets, labels: { cluster: 'production' } }] }],
    };
    const log = this.file('prometheus.log', '');
    const args = [
      `--config.file=${this.file('prometheus.yml', JSON.stringify(config))}`,
      `--storage.tsdb.path=${this.dir}/tsdb`,
      '--web.listen-address=127.0.0.1:0',
    ];
    this.prometheus.pid = launch('prometheus', args, log, process.env);
    await expect(async () => {
      this.prometheus.address = /"Listening on".* address=(\S+)/.exec(readFileSync(log, 'utf8'))![1]!;
      await this.series('up');
    }).toPass();
  }

  /** The id of a process that has ended may belong to another by now. */
  private async end(pid: number, signal: string) {
    const runs = () => commandLine(pid).includes(this.dir);
    if (runs()) process.kill(pid, signal);
    await expect.poll(runs).toBe(false);
  }
}

function launch(program: string, args: string[], log: string, env: NodeJS.ProcessEnv) {
  const output = openSync(log, 'a');
  return spawn(program, args, { env, stdio: ['ignore', output, output] }).pid!;
}

function commandLine(pid: number) {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    return '';
  }
}
