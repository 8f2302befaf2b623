// A Web Push service on loopback: RFC 8030 towards the node, and Mozilla's WebSocket protocol towards Firefox.

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import http from 'node:http';
import https from 'node:https';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { type WebSocket, WebSocketServer } from 'ws';
import { run } from './demo.js';

export interface Wake {
  channelID: string;
  body: Buffer;
}

export class PushService {
  /** What the node has posted. A test decides when Firefox gets it. */
  readonly wakes: Wake[] = [];
  readonly channels = new Set<string>();
  browser?: WebSocket;

  private agentId = randomUUID();
  /** Also the browsers' proxy, which refuses everything, so that they reach nothing but loopback. */
  private readonly plain = http.createServer((_, response) => response.writeHead(403).end());
  private readonly secure = https.createServer(async (request, response) => {
    this.wakes.push({ channelID: request.url!.slice(1), body: await buffer(request) });
    response.writeHead(201).end();
  });

  get port(): number {
    return (this.plain.address() as AddressInfo).port;
  }

  /** Returns the settings with which a node trusts the service. */
  async start(directory: string): Promise<NodeJS.ProcessEnv> {
    const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem';
    const subject = '-subj /CN=localhost -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE';
    await run('openssl', `${request} ${subject}`.split(' '), { cwd: directory });
    this.secure.setSecureContext({
      key: await readFile(`${directory}/key.pem`),
      cert: await readFile(`${directory}/cert.pem`),
    });
    new WebSocketServer({ server: this.plain }).on('connection', (socket) => {
      socket.on('message', (data) => this.respond(socket, JSON.parse(data.toString())));
    });
    await Promise.all([this.plain, this.secure].map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
    return { CARILLON_WAKE__ALLOW_NETWORKS: '127.0.0.1/32', CARILLON_WAKE__CA: `${directory}/cert.pem` };
  }

  /** Each call has a new version, so that Firefox does not drop a repetition by itself. */
  deliver({ channelID, body }: Wake): void {
    const message = {
      channelID,
      version: randomUUID(),
      data: body.toString('base64url'),
      headers: { encoding: 'aes128gcm' },
    };
    this.browser!.send(JSON.stringify({ messageType: 'notification', ...message }));
  }

  /** Firefox reconnects, drops its subscriptions, and fires `pushsubscriptionchange`. */
  forgetBrowser(): void {
    this.agentId = randomUUID();
    this.channels.clear();
    this.browser!.terminate();
  }

  stop(): void {
    for (const server of [this.plain, this.secure]) server.close().closeAllConnections();
  }

  private respond(socket: WebSocket, { messageType, channelID }: { messageType?: string; channelID: string }): void {
    const reply = (fields: object): void =>
      socket.send(JSON.stringify({ messageType, status: 200, channelID, ...fields }));
    if (messageType === 'hello') {
      reply({ uaid: this.agentId, use_webpush: true });
      this.browser = socket;
    } else if (messageType === 'register') {
      this.channels.add(channelID);
      reply({ pushEndpoint: `https://localhost:${(this.secure.address() as AddressInfo).port}/${channelID}` });
    } else if (messageType === 'unregister') {
      this.channels.delete(channelID);
      reply({});
    }
  }
}
