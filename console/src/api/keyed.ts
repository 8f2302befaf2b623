import { toHex } from '../lib/bytes';
import type { PushRequest } from './types';

const randomKey = () => `console-${toHex(crypto.getRandomValues(new Uint8Array(12)))}`;

/** Sends a request with the same idempotency key until it is answered, so that trying again never pushes twice. */
export function keyed<T>(send: (request: PushRequest) => Promise<T>) {
  let open: { text: string; key: string } | undefined;
  return async (request: PushRequest): Promise<T> => {
    const text = JSON.stringify(request);
    if (open?.text !== text) open = { text, key: randomKey() };
    const answer = await send({ ...request, idempotencyKey: open.key });
    open = undefined;
    return answer;
  };
}
