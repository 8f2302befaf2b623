import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';
import { Carillon, type Config, type Types } from '../src/index.js';

type Body = Types['PushRequest'] & { requests: Types['PushRequest'][] };
export type Handler = (response: ServerResponse, body: Body) => void;
export type Reply = Record<string, unknown> | Handler;

export const hangUp: Handler = (response) => response.destroy();

export function refuse(code: string, reason: string, retryAfter = '0'): Handler {
  return (response) =>
    response
      .writeHead(400, { 'retry-after': retryAfter })
      .end(JSON.stringify({ error: { code, reason, message: 'refused' } }));
}

export function client(nodes: string[], config?: Config): Carillon {
  return new Carillon({ nodes, token: 'secret', ca: '', app: 'shop', ...config });
}

/** Starts a server that gives these replies in turn, and then repeats the last. */
export async function mock(...replies: Reply[]) {
  const urls: string[] = [];
  const bodies: Body[] = [];
  const server = createServer(async (request, response) => {
    const body = JSON.parse((await text(request)) || '{}');
    const reply = replies[urls.length] ?? replies.at(-1);
    urls.push(request.url!);
    bodies.push(body);
    if (typeof reply === 'function') reply(response, body);
    else response.end(JSON.stringify(reply));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { server, address, urls, bodies, carillon: client([address]) };
}

/** Returns the address of a server that has stopped. */
export async function dead(): Promise<string> {
  const { server, address } = await mock();
  await once(server.close(), 'close');
  return address;
}
