import { toHex } from '../lib/bytes';
import type { PushRequest } from './types';

const randomKey = () => `console-${toHex(crypto.getRandomValues(new Uint8Array(12)))}`;

/** FNV-1a of 64 bits, in two halves. Without TLS there is no `crypto.subtle`. */
function digest(text: string): string {
  let [high, low] = [0xcbf29ce4, 0x84222325];
  for (let at = 0; at < text.length; at++) {
    low = (low ^ text.charCodeAt(at)) >>> 0;
    high = (high * 0x1b3 + (low << 8) + Math.floor((low * 0x1b3) / 2 ** 32)) >>> 0;
    low = (low * 0x1b3) >>> 0;
  }
  return `${high}.${low}`;
}

/**
 * Sends a request with the same idempotency key until it is accepted, so that trying again never pushes twice.
 * The tab keeps the key across a reload or a new login.
 */
export async function keyed<T>(request: PushRequest, send: (request: PushRequest) => Promise<T>): Promise<T> {
  const item = `carillon.key.${digest(JSON.stringify(request))}`;
  const idempotencyKey = sessionStorage.getItem(item) ?? randomKey();
  sessionStorage.setItem(item, idempotencyKey);
  const answer = await send({ ...request, idempotencyKey });
  sessionStorage.removeItem(item);
  return answer;
}
