import { createECDH, randomBytes, randomUUID } from 'node:crypto';
import { createServer, type Server } from 'node:https';
import { buffer } from 'node:stream/consumers';
import { decrypt } from 'http_ece';
import { assert } from 'vitest';
import type { Cluster } from './cluster';
import { eventually } from './eventually';
import { listen } from './listen';

/** A Web Push service for one device. For a library that does not decrypt, it also plays the browser. */
export class PushService {
  private readonly server: Server;
  private readonly wakes: { ttl: number; body: Buffer }[] = [];
  private readonly keys = { privateKey: createECDH('prime256v1'), authSecret: randomBytes(16) };
  private readonly publicKey = this.keys.privateKey.generateKeys('base64url');
  private endpoint = '';

  constructor(
    cluster: Cluster,
    private readonly libraryDecrypts: boolean,
  ) {
    // A node's certificate is valid for localhost.
    const tls = { cert: cluster.read('node-1/certs/node.pem'), key: cluster.read('node-1/certs/node.key') };
    this.server = createServer(tls, (request, response) => {
      buffer(request).then(
        (body) => {
          this.wakes.push({ ttl: Number(request.headers.ttl), body });
          response.writeHead(201).end();
        },
        () => response.destroy(),
      );
    });
  }

  async start(): Promise<void> {
    this.endpoint = `https://localhost:${await listen(this.server)}/${randomUUID()}`;
  }

  get subscription(): object {
    const keys = { p256dh: this.publicKey, auth: this.keys.authSecret.toString('base64url') };
    return { endpoint: this.endpoint, ...(this.libraryDecrypts ? {} : { keys }) };
  }

  /** Waits for a wake whose TTL has at least this many seconds, and returns it as the library gets it. */
  async take(ttlMin = 0): Promise<Buffer> {
    const body = await eventually(() => this.wakes.find(({ ttl }) => ttl >= ttlMin)?.body ?? assert.fail('no wake'));
    return this.libraryDecrypts ? body : decrypt(body, this.keys);
  }

  close(): void {
    this.server.close().closeAllConnections();
  }
}
