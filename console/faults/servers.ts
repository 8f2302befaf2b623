import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { createSecureServer, type Http2ServerRequest, type Http2ServerResponse } from 'node:http2';
import { connect, createServer as createTcpServer, type AddressInfo, type Server, type Socket } from 'node:net';

/** A server that the cluster calls. It keeps its port when it is stopped and started again. */
export class Peer {
  port = 0;
  private readonly sockets = new Set<Socket>();

  constructor(protected readonly server: Server) {
    server.on('connection', (socket) => this.sockets.add(socket.on('close', () => this.sockets.delete(socket))));
  }

  async start() {
    await once(this.server.listen(this.port, '127.0.0.1'), 'listening');
    this.port = (this.server.address() as AddressInfo).port;
  }

  stop() {
    this.server.close();
    this.sockets.forEach((socket) => socket.destroy());
  }
}

export const SECRET = 'hunter2';

/** Responds to every request with `status`. */
export class Http extends Peer {
  status = 200;

  constructor(body = '', server: Server = createServer()) {
    super(server);
    server.on(
      'request',
      (request: IncomingMessage | Http2ServerRequest, response: ServerResponse | Http2ServerResponse) => {
        response.statusCode = this.status;
        request.resume().on('end', () => response.end(body));
      },
    );
  }

  get url() {
    return `http://127.0.0.1:${this.port}/${SECRET}`;
  }
}

export const http2 = (cert: Buffer, key: Buffer, body = '') => new Http(body, createSecureServer({ cert, key }));

export const keyPair = () => generateKeyPairSync('ec', { namedCurve: 'P-256' });

export const keySet = (key = keyPair().publicKey) =>
  new Http(JSON.stringify({ keys: [key.export({ format: 'jwk' })] }));

export function proxy(port: number) {
  return new Peer(
    createTcpServer((client) => {
      const target = connect(port, '127.0.0.1');
      client.on('error', () => {}).on('close', () => target.destroy());
      target.on('error', () => {}).on('close', () => client.destroy());
      client.pipe(target).pipe(client);
    }),
  );
}
