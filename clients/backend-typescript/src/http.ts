// One attempt at one node. `fetch` can neither take a CA nor tell whether a failed request was sent.

import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import type { Settings } from './config.js';
import { errorOf, type Status } from './errors.js';

const CONNECT_TIMEOUT_MS = 3000;

export interface Request {
  verb: string;
  path: string;
  body?: string;
  /** Avoids an idle connection, whose failure would leave open whether the request arrived. */
  newConnection: boolean;
}

/** Returns the response's JSON, or throws a CarillonError. */
export async function attempt(
  url: URL,
  request: Request,
  { token, tls }: Settings,
  timeoutMs: number,
): Promise<object> {
  const secure = url.protocol === 'https:';
  const outgoing = (secure ? https : http).request(url, {
    ...tls,
    method: request.verb,
    path: request.path,
    headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
    agent: request.newConnection ? false : undefined,
  });
  let connected = false;
  outgoing.once('socket', (socket) => {
    if (socket.connecting) socket.once(secure ? 'secureConnect' : 'connect', () => (connected = true));
    else connected = true;
  });
  const timers = [
    setTimeout(() => connected || outgoing.destroy(new Error('no connection in time')), CONNECT_TIMEOUT_MS),
    setTimeout(() => outgoing.destroy(new Error('no response in time')), timeoutMs),
  ];

  let response: http.IncomingMessage, body: string;
  try {
    response = await new Promise((resolve, reject) =>
      outgoing.on('response', resolve).on('error', reject).end(request.body),
    );
    body = await text(response);
  } catch (cause) {
    const { message, code } = cause as NodeJS.ErrnoException;
    throw errorOf({
      code: connected ? 'UNKNOWN' : 'UNAVAILABLE',
      reason: 'CONNECTION_FAILED',
      message: `${url.origin}: ${message || code}`,
    });
  } finally {
    timers.forEach(clearTimeout);
  }

  const json = parseObject(body);
  if (response.statusCode === 200 && json) return json;
  const error = errorOf(
    typeof json?.error?.code === 'string' ? json.error : foreignStatus(url, response.statusCode ?? 0),
  );
  error.retryAfterMs = Math.max(error.retryAfterMs, delayMs(response.headers['retry-after'] ?? ''));
  throw error;
}

function parseObject(body: string): { error?: Status } | undefined {
  try {
    return body.trimStart().startsWith('{') ? JSON.parse(body) : undefined;
  } catch {
    return undefined;
  }
}

/** A proxy's 503, unlike a node's, does not promise that nothing was done. */
function foreignStatus(url: URL, status: number): Status {
  return {
    code: status >= 500 || status === 408 || status === 429 ? 'UNKNOWN' : 'INTERNAL',
    reason: 'UNEXPECTED_RESPONSE',
    message: `${url.origin}: the response (HTTP ${status}) is not from Carillon's API; check the address and any proxy`,
  };
}

function delayMs(retryAfter: string): number {
  return /^\d+$/.test(retryAfter) ? Number(retryAfter) * 1000 : Date.parse(retryAfter) - Date.now() || 0;
}
