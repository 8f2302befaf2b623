import { readFileSync } from 'node:fs';

export interface Config {
  /** The nodes' API addresses, as `host:port` or URLs. Default: `CARILLON_API`. */
  nodes?: string[];
  /** An API token, or `@FILE`. Default: `CARILLON_TOKEN`. */
  token?: string;
  /** The path of the cluster's CA certificate. Default: `CARILLON_CA`, or else the system's CAs. */
  ca?: string;
  /** The name that certificates must have. Default: `carillon` with `ca`, otherwise each node's host. */
  serverName?: string;
  /** Default: `CARILLON_APP`, or else the app `default`. */
  app?: string;
  /** The time for a call with all its retries. Default: 30 seconds. */
  timeoutMs?: number;
  /** Whether concurrent calls of `push` may share a request. Default: true. */
  mergePushes?: boolean;
}

export interface Settings {
  urls: URL[];
  token: string;
  tls: { ca?: string; servername?: string };
  app?: string;
  timeoutMs: number;
}

function urlOf(address: string, hasCa: boolean): URL {
  // `carillon dev` has no TLS. A token leaves the machine unencrypted only with an explicit http://.
  const scheme = !hasCa && /^(localhost|127\.0\.0\.1|\[::1\]):\d+$/.test(address) ? 'http' : 'https';
  const url = address.includes('://') ? address : `${scheme}://${address}`;
  if (!/^https?:\/\/[^/?#@]+\/?$/.test(url) || !URL.canParse(url)) {
    throw new TypeError('each node must be HOST:PORT or https://HOST:PORT, without a user or path');
  }
  return new URL(url);
}

export function resolve(config: Config): Settings {
  const { env } = process;
  const {
    nodes = env.CARILLON_API?.split(','),
    ca = env.CARILLON_CA,
    app = env.CARILLON_APP,
    timeoutMs = 30_000,
  } = config;
  if (!Array.isArray(nodes) || nodes.length === 0)
    throw new TypeError('set `nodes` to a list of addresses, or set CARILLON_API');
  if (!(timeoutMs > 0 && timeoutMs < 2 ** 31)) throw new RangeError('`timeoutMs` must be between 1 ms and 24 days');
  const given = config.token ?? env.CARILLON_TOKEN ?? '';
  const token = (given.startsWith('@') ? readFileSync(given.slice(1), 'utf8') : given).trim();
  if (!/^[!-~]+$/.test(token)) throw new TypeError('set `token` or CARILLON_TOKEN to an API token, or to @FILE');
  const tls = ca
    ? { ca: readFileSync(ca, 'utf8'), servername: config.serverName ?? 'carillon' }
    : { servername: config.serverName };
  return { urls: nodes.map((node) => urlOf(node.trim(), Boolean(ca))), token, tls, app, timeoutMs };
}
