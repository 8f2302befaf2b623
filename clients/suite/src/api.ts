import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import type { Cluster } from './cluster';
import { eventually } from './eventually';

/** The HTTP API. Calls are retried at other nodes, so they must be safe to repeat. */
export class Api {
  private turn = 0;

  constructor(private readonly cluster: Cluster) {}

  get<T>(path: string): Promise<T> {
    return this.call('GET', path);
  }

  post<T>(path: string, body: object = {}): Promise<T> {
    return this.call('POST', path, JSON.stringify(body));
  }

  put<T>(path: string, body: object): Promise<T> {
    return this.call('PUT', path, JSON.stringify(body));
  }

  private async call<T>(method: string, path: string, body?: string): Promise<T> {
    const { nodes } = this.cluster;
    const ca = this.cluster.read('certs/ca.pem');
    const headers = { authorization: `Bearer ${this.cluster.read('admin.token').trim()}` };
    const { status, reply } = await eventually(async () => {
      const url = `https://${nodes[this.turn++ % nodes.length]!.api}/v1${path}`;
      const sent = request(url, { method, headers, ca, servername: 'carillon' }).end(body);
      const [response] = (await once(sent, 'response')) as [IncomingMessage];
      const [status, reply] = [response.statusCode!, await text(response)];
      if (status === 429 || status >= 500) throw new Error(`${method} ${path}: ${reply}`);
      return { status, reply };
    });
    if (status !== 200) throw new Error(`${method} ${path}: ${reply}`);
    return JSON.parse(reply);
  }
}
