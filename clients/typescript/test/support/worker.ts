// A fake browser and a fake network around `handleWakes`.

import { vi } from 'vitest';
import { handleWakes, type WorkerOptions } from '../../src/browser/worker.js';
import { readState, updateState } from '../../src/state.js';
import { credentialFor, memoryStore } from './fixtures.js';

export const SCOPE = 'https://shop.example/';

const CHROME = 'Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36';
const SAFARI = 'Mozilla/5.0 (iPhone; CPU iPhone OS 18_6 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko)';
/** WebKit's limits. Its count of silent wakes never falls. */
const SILENT_WAKES_MAX = 3;
const SILENT_AFTER_MS = 30_000;

/** The worker starts offline. */
export async function setUp(options: WorkerOptions = {}, { isRegistered = true, isWebKit = false } = {}) {
  const store = memoryStore();
  if (isRegistered) {
    await updateState(store, (state) => {
      state.inbox = { urls: ['https://a.example', 'https://b.example'], token: 'secret' };
      delete state.isNew;
    });
  }
  /** The wakes that have not shown anything yet. A notification counts for the oldest. */
  const waiting = new Set<object>();
  const subscription = { silentWakes: 0, isRemoved: false };
  const screen = new Map<string, { title: string; tag: string; close(): void }>();
  const showNotification = vi.fn((title, more) => {
    waiting.delete([...waiting][0]!);
    screen.set(more.tag, { title, ...more, close: () => screen.delete(more.tag) });
  });
  const getNotifications = ({ tag }: { tag?: string } = {}) =>
    [...screen.values()].filter((shown) => !tag || shown.tag === tag);
  const listeners: Record<string, (event: object) => void> = {};
  const openWindow = vi.fn();
  const setAppBadge = vi.fn().mockResolvedValue(undefined);
  const fetch = vi.fn<(url: string, init: RequestInit) => Promise<Response>>().mockRejectedValue(new Error('offline'));
  vi.stubGlobal('fetch', fetch);
  vi.stubGlobal('Notification', { permission: 'granted' });
  vi.stubGlobal('navigator', { userAgent: isWebKit ? SAFARI : CHROME, setAppBadge });
  vi.stubGlobal('self', {
    registration: { scope: SCOPE, showNotification, getNotifications },
    clients: { matchAll: () => [], openWindow },
    addEventListener: (type: string, listener: () => void) => (listeners[type] = listener),
  });
  const inbox = handleWakes({ store, onError: () => {}, ...options });

  async function fire(type: string, event: object): Promise<void> {
    const work: unknown[] = [];
    listeners[type]!({ ...event, waitUntil: (promise: unknown) => work.push(promise) });
    await Promise.all(work);
  }

  async function wake(body: object): Promise<void> {
    if (subscription.isRemoved) return;
    const event = { data: { text: () => JSON.stringify(body) } };
    const judge = (): void => {
      if (waiting.delete(event) && ++subscription.silentWakes === SILENT_WAKES_MAX) subscription.isRemoved = true;
    };
    if (isWebKit) waiting.add(event);
    const timer = setTimeout(judge, SILENT_AFTER_MS);
    await fire('push', event);
    clearTimeout(timer);
    judge();
  }

  /** Registers as a page would, and returns what the library asks of the subscription. */
  async function register(): Promise<unknown> {
    const address = vi.fn().mockReturnValue({ webpush: { endpoint: 'e' } });
    await inbox.register(() => credentialFor(['wss://a.example']), address);
    return address.mock.lastCall![0];
  }

  return {
    store,
    screen,
    subscription,
    showNotification,
    openWindow,
    setAppBadge,
    fetch,
    fire,
    inbox,
    wake,
    register,
    respond: (body: object, init?: ResponseInit) => fetch.mockImplementation(async () => Response.json(body, init)),
    sent: () => fetch.mock.calls.flatMap(([, { body }]) => (body ? [JSON.parse(body as string)] : [])),
    titles: () => [...screen.values()].map(({ title }) => title),
    reports: async () => (await readState(store)).reports,
  };
}
