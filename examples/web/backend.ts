// The part that your own server plays: it holds the API token, issues credentials, and pushes.

import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';

export interface Sent {
  id: string;
  title: string;
  status: string[];
}

type Fields = Record<string, string | undefined>;

const { PORT, API_URL, API_TOKEN } = process.env;
const ORIGIN = `http://localhost:${PORT}`;
/** Each run has a new cluster, whose push ids start again. New terminal ids make the library forget the old ones. */
const TERMINAL_PREFIX = `browser-${randomUUID().slice(0, 4)}`;
const HISTORY_MAX = 8;
const STATUS_WORDS = [
  'woken',
  'unwakeable',
  'pending',
  'delivered',
  'sent',
  'expired',
  'cancelled',
  'displayed',
  'opened',
];
const FILES: Fields = {
  '/index.html': 'text/html',
  '/style.css': 'text/css',
  '/icon.svg': 'image/svg+xml',
  '/page.js': 'text/javascript',
  '/worker.js': 'text/javascript',
};

let pushes: Sent[] = [];
/** The terminals that were found by their subscriptions, for each browser. */
const found = new Map<string, string>();

async function api<T>(path: string, body?: object): Promise<T> {
  const response = await fetch(`${API_URL}/v1/${path}`, {
    method: body ? 'POST' : 'GET',
    headers: { Authorization: `Bearer ${API_TOKEN}`, 'Content-Type': 'application/json' },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(30_000),
  });
  const result = await response.json();
  if (!response.ok) throw new Error(result.error.message, { cause: response.status });
  return result;
}

async function push({ title = 'Hello from the shell', body, delay }: Fields): Promise<object> {
  const { push: id, audience } = await api<{ push: string; audience: string }>('pushes', {
    audience: { expression: 'all' },
    notification: { title, body, link: `${ORIGIN}/` },
    wake: {},
    release: delay ? { at: new Date(Date.now() + Number(delay) * 1000).toISOString() } : undefined,
  });
  if (audience === '0') throw new Error(`There is nobody to push to yet. Open ${ORIGIN} first.`);
  pushes = [{ id, title, status: [] }, ...pushes].slice(0, HISTORY_MAX);
  console.log(`push ${id}: accepted`);
  return { id };
}

async function updateStatus(sent: Sent): Promise<void> {
  const response = await api<Fields & { wake?: Fields }>(`pushes/${sent.id}`);
  const status = STATUS_WORDS.filter((word) => Number(response[word] ?? response.wake?.[word]) > 0);
  if (status.join() !== sent.status.join()) console.log(`push ${sent.id}: ${status.join(', ')}`);
  sent.status = status;
}

async function findTerminal(endpoint: string): Promise<string | undefined> {
  try {
    return (await api<{ id: string }>('wake/addresses:find', { kind: 'webpush', token: endpoint })).id;
  } catch (error) {
    if ((error as Error).cause === 404) return undefined;
    throw error;
  }
}

const terminalOf = (browser: string): string => found.get(browser) ?? `${TERMINAL_PREFIX}-${browser}`;

const routes: Record<string, (fields: Fields, browser: string) => Promise<unknown>> = {
  '/push': push,
  '/recall': ({ id = '' }) => api(`pushes/${encodeURIComponent(id)}:cancel`, {}),
  '/credential': async ({ endpoint }, browser) => {
    const known = endpoint && (await findTerminal(endpoint));
    if (known) found.set(browser, known);
    // A real backend first checks that the user is signed in, and owns this terminal.
    const { credentials } = await api<{ credentials: object[] }>('terminals:issueCredentialsPage', {
      ids: [terminalOf(browser)],
    });
    return credentials[0];
  },
  '/status': async (_, browser) => {
    // The terminal does not exist before its first credential.
    const terminal = await api<{ wakeAddress?: object }>(`terminals/${terminalOf(browser)}`).catch(() => undefined);
    return { wakeable: Boolean(terminal?.wakeAddress), pushes };
  },
};

async function serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { pathname } = new URL(request.url ?? '/', ORIGIN);
  const path = pathname === '/' ? '/index.html' : pathname;
  const browser = /\bbrowser=([0-9a-f]{8})\b/.exec(request.headers.cookie ?? '')?.[1] ?? randomUUID().slice(0, 8);
  response.setHeader('Set-Cookie', `browser=${browser}; HttpOnly; SameSite=Lax; Max-Age=86400`);

  if (FILES[path]) {
    const content = await readFile(new URL(`public${path}`, import.meta.url));
    response.writeHead(200, { 'Content-Type': FILES[path] }).end(content);
  } else if (!routes[path]) {
    response.writeHead(404, { 'Content-Type': 'text/plain' }).end('Not found.');
  } else if (request.headers.origin !== ORIGIN) {
    response.writeHead(403, { 'Content-Type': 'text/plain' }).end(`Open this page as ${ORIGIN}.`);
  } else {
    const result = await routes[path]((await json(request)) as Fields, browser);
    response.writeHead(200, { 'Content-Type': 'application/json' }).end(JSON.stringify(result));
  }
}

const printError = (error: Error): void => console.error(error.message);

createServer((request, response) => {
  serve(request, response).catch((error) =>
    response.writeHead(500, { 'Content-Type': 'text/plain' }).end(error.message),
  );
}).listen(Number(PORT), '127.0.0.1');

createInterface(process.stdin).on('line', (line) => push({ title: line.trim() || undefined }).catch(printError));

// A real backend follows the receipt stream, or has a webhook.
for (;;) {
  await Promise.all(pushes.map(updateStatus)).catch(printError);
  await setTimeout(300);
}
