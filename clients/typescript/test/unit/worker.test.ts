// The service worker and the inbox, with a fake browser and a fake network.

import { expect, onTestFinished, test, vi } from 'vitest';
import { Inbox } from '../../src/inbox.js';
import { updateState } from '../../src/state.js';
import { credentialFor, envelope } from '../support/fixtures.js';
import { SCOPE, setUp } from '../support/worker.js';

const SIGNAL = { id: '1', tag: 'tag-1', placeholder: 'New' };

test('a crash between showing and recording does not show the push again', async () => {
  const worker = await setUp();
  vi.spyOn(worker.store, 'save').mockRejectedValueOnce(new Error('crash'));
  await worker.wake(envelope('1'));
  expect(await worker.reports()).toMatchObject({ delivered: [] });
  await worker.wake(envelope('1'));
  expect(worker.showNotification).toHaveBeenCalledOnce();
  expect(await worker.reports()).toMatchObject({ delivered: ['1'], displayed: ['1'] });
});

test('a test wake is shown every time, and never stored or reported', async () => {
  const worker = await setUp();
  const before = await worker.store.load();
  await worker.wake(envelope('0'));
  await worker.wake(envelope('0', { expires: 1 }));
  await worker.fire('notificationclick', { notification: worker.screen.get('tag-0') });
  expect(worker.showNotification).toHaveBeenCalledTimes(2);
  expect(await worker.store.load()).toBe(before);
});

test('a wake that seems expired is shown only if the inbox still has its push', async () => {
  const worker = await setUp();
  const push = envelope('1', { expires: 1 });
  await worker.wake(push);
  expect(worker.titles()).toEqual([]);
  worker.respond({ pushes: [push] });
  await worker.wake(push);
  expect(worker.titles()).toEqual(['Title 1']);
});

test('a placeholder stands in until the push is fetched, and never replaces it', async () => {
  const worker = await setUp();
  await worker.wake(SIGNAL);
  expect(worker.titles()).toEqual(['New']);
  worker.respond({ pushes: [envelope('1')] });
  await worker.inbox.fetch();
  worker.respond({}, { status: 500 });
  await worker.wake(SIGNAL);
  expect(worker.titles()).toEqual(['Title 1']);
});

test('a payload shows its placeholder, unless the handler returns false', async () => {
  const worker = await setUp({ onPush: ({ id }) => id === '1' });
  for (const id of ['1', '2']) await worker.wake({ id, tag: id, topic: 't', payload: '', placeholder: `New ${id}` });
  expect(worker.titles()).toEqual(['New 1']);
  expect(await worker.reports()).toMatchObject({ delivered: ['1', '2'], displayed: [] });
});

test('a declarative notification is reported, and left for the browser to show', async () => {
  const worker = await setUp();
  await worker.fire('push', { notification: { tag: 'tag-1', data: envelope('1') } });
  expect(worker.showNotification).not.toHaveBeenCalled();
  expect(await worker.reports()).toMatchObject({ delivered: ['1'], displayed: ['1'] });
});

test.each([
  [`${SCOPE}7`, `${SCOPE}7`],
  ['javascript:void(0)', SCOPE],
  [undefined, SCOPE],
])('a click on the link %s opens %s, and is reported', async (link, opened) => {
  const worker = await setUp();
  await worker.wake(envelope('1', { notification: { title: 'T', link } }));
  await worker.fire('notificationclick', { notification: worker.screen.get('tag-1') });
  expect(worker.openWindow).toHaveBeenCalledExactlyOnceWith(opened);
  expect(await worker.reports()).toMatchObject({ opened: ['1'] });
});

test("after a logout by the backend, the user's notifications go, and the next address has new keys", async () => {
  const worker = await setUp();
  worker.respond({ error: 'void' }, { status: 401 });
  for (const id of ['1', '2']) await worker.wake(envelope(id));
  expect(worker.showNotification).toHaveBeenCalledOnce();
  expect(worker.titles()).toEqual([]);

  worker.respond({ secret: 'next' });
  const address = vi.fn().mockReturnValue({ webpush: {} });
  for (let start = 0; start < 2; start++)
    await worker.inbox.register(() => credentialFor(['wss://a.example']), address);
  expect(address.mock.calls).toEqual([[{ newKeys: true }], [{ newKeys: false }]]);
});

test.each([200, 401, 502])("a proxy's page with the status %i costs neither reports nor the secret", async (status) => {
  const worker = await setUp();
  worker.fetch.mockImplementation(async () => new Response('<html>', { status }));
  await worker.wake(envelope('1'));
  expect(new Set(worker.fetch.mock.calls.map(([url]) => url)).size).toBe(2);
  expect(await worker.reports()).toMatchObject({ delivered: ['1'] });
  expect(await worker.inbox.isRegistered()).toBe(true);
});

test('the placeholder of a push that is no longer pending goes with the next wake', async () => {
  const worker = await setUp();
  await worker.wake(SIGNAL);
  worker.respond({ pushes: [] });
  await worker.wake(envelope('2'));
  expect(worker.titles()).toEqual(['Title 2']);
});

test('without a leader, each edge is tried twice', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const worker = await setUp();
  worker.respond({}, { status: 503 });
  await Promise.all([expect(worker.inbox.fetch()).rejects.toThrow('503'), vi.runAllTimersAsync()]);
  expect(worker.fetch).toHaveBeenCalledTimes(4);
});

test('a declarative wake leaves other pushes pending', async () => {
  const worker = await setUp();
  worker.respond({ pushes: [envelope('1')] });
  await worker.fire('push', { notification: { tag: 'tag-2', data: envelope('2') } });
  expect(worker.showNotification).not.toHaveBeenCalled();
  expect(worker.fetch.mock.calls.flatMap(([, { body }]) => body ?? [])).toEqual([
    '{"delivered":["2"],"displayed":["2"]}',
  ]);
});

test('a push alerts when it replaces an older push, but not its own placeholder', async () => {
  const worker = await setUp();
  for (const body of [SIGNAL, envelope('1'), envelope('2', { tag: 'tag-1' })]) await worker.wake(body);
  expect(worker.showNotification.mock.calls.slice(1).map(([, { renotify }]) => renotify)).toEqual([false, true]);
});

test.each(['credential', 'address'])('a logout wins over a registration that waits for its %s', async (step) => {
  const { inbox, respond, fetch } = await setUp();
  respond({ secret: 'next' });
  const at = async (now: string) => now === step && inbox.logOut();
  const registration = inbox.register(
    () => at('credential').then(() => credentialFor(['wss://a.example'])),
    () => at('address').then(() => ({ webpush: {} })),
  );
  await expect(registration).rejects.toThrow('signed out');
  expect(await inbox.isRegistered()).toBe(false);
  expect(fetch.mock.lastCall![1].method).toBe('DELETE');
});

test("a credential for another terminal removes the last one's notifications", async () => {
  const worker = await setUp();
  await updateState(worker.store, (state) => (state.owner = 'default/other'));
  await worker.wake(envelope('1'));
  worker.respond({ secret: 'next' });
  await worker.inbox.register(
    () => credentialFor(['wss://a.example']),
    () => ({ webpush: {} }),
  );
  expect(worker.titles()).toEqual([]);
});

test.each(['logout', 'change of terminal'])('a handler that outlasts a %s shows nothing', async (change) => {
  const onPush = vi.fn();
  const worker = await setUp({ onPush });
  await updateState(worker.store, (state) => (state.owner = 'default/tv-1'));
  worker.respond({ secret: 'next' });
  const page = new Inbox(worker.store, { onPush: () => {} });
  onPush.mockImplementation(async () => {
    if (change === 'logout') await page.logOut();
    await page.register(
      () => ({ ...credentialFor(['wss://a.example']), terminal: change === 'logout' ? 'tv-1' : 'tv-2' }),
      () => ({ webpush: {} }),
    );
  });
  await worker.wake(envelope('1'));
  expect(onPush).toHaveResolvedTimes(1);
  expect(worker.titles()).toEqual([]);
});

test('nothing is sent before Retry-After', async () => {
  const worker = await setUp();
  worker.respond({}, { status: 429, headers: { 'Retry-After': '3600' } });
  await expect(worker.inbox.fetch()).rejects.toThrow('429');
  await expect(worker.inbox.fetch()).rejects.toThrow('slow down');
  expect(worker.fetch).toHaveBeenCalledOnce();
});

const RING = {
  title: 'Ring',
  link: `${SCOPE}door`,
  actions: [
    { id: 'later', title: 'Later' },
    { id: 'camera', title: 'Camera', link: `${SCOPE}camera` },
  ],
};

test.each([
  ['later', `${SCOPE}door`, '1/1'],
  ['camera', `${SCOPE}camera`, '1/2'],
  ['of-the-app', `${SCOPE}door`, '1'],
])('the button %s opens %s, and is reported as %s', async (action, link, report) => {
  const worker = await setUp();
  await worker.wake(envelope('1', { notification: RING }));
  const notification = worker.screen.get('tag-1');
  expect(notification).toMatchObject({ actions: RING.actions.map(({ id, title }) => ({ action: id, title })) });
  await worker.fire('notificationclick', { notification, action });
  expect(worker.openWindow).toHaveBeenCalledExactlyOnceWith(link);
  expect(await worker.reports()).toMatchObject({ opened: [report] });
});

test.each([0, 4, 1.5])('the button %d is not queued, because the node would refuse its batch', async (button) => {
  const worker = await setUp();
  await expect(worker.inbox.report('opened', '1', button)).rejects.toThrow('position');
});

test.each([{ sound: 'none' }, { interruption: 'passive' }])('%j is silent, even if the app vibrates', async (more) => {
  const worker = await setUp({ notificationOptions: () => ({ vibrate: [100] }) as NotificationOptions });
  await worker.wake(envelope('1', { notification: { title: 'T', ...more } }));
  expect(worker.screen.get('tag-1')).toMatchObject({ silent: true, vibrate: undefined });
});

test("a badge is set only if the push has one, and the browser's refusal costs no push", async () => {
  const worker = await setUp();
  worker.setAppBadge.mockRejectedValue(new Error('not installed'));
  await worker.wake(envelope('1', { notification: { title: 'T', badge: 0 } }));
  await worker.wake(envelope('2'));
  expect(worker.setAppBadge).toHaveBeenCalledExactlyOnceWith(0);
  expect(await worker.reports()).toMatchObject({ delivered: ['1', '2'] });
});

test('a worker without permission says so once, and reports nothing as displayed', async () => {
  const worker = await setUp();
  worker.respond({ secret: 'next' });
  await worker.register();
  vi.stubGlobal('Notification', { permission: 'denied' });
  worker.fetch.mockClear();
  for (const id of ['1', '2']) await worker.wake(envelope(id));
  expect(worker.sent()).toEqual([
    { delivered: ['1'] },
    { webpush: { endpoint: 'e', muted: true } },
    { delivered: ['2'] },
  ]);
});

test('a worker that was never registered shows wakes, and reports them after the first registration', async () => {
  const onError = vi.fn();
  const worker = await setUp({ onError }, { isRegistered: false });
  for (const body of [envelope('2'), envelope('2'), SIGNAL]) await worker.wake(body);
  expect(worker.showNotification.mock.calls.map(([title]) => title)).toEqual(['Title 2', 'New']);
  await worker.fire('notificationclick', { notification: worker.screen.get('tag-2') });
  expect(onError).not.toHaveBeenCalled();

  worker.respond({ secret: 'first' });
  expect(await worker.register()).toMatchObject({ newKeys: false });
  expect(worker.sent()).toContainEqual({ delivered: ['2'], displayed: ['2'], opened: ['2'] });
});

test.each([
  ['the page', { logouts: 1 }],
  ['the backend', {}],
])('a store of version 0.3 whose user was logged out by %s stays silent', async (_, more) => {
  const worker = await setUp();
  const reports = { delivered: [], displayed: [], opened: [] };
  await worker.store.save(JSON.stringify({ version: 1, owner: 'a/b', handled: [], recalled: [], reports, ...more }));
  for (const body of [envelope('2'), SIGNAL]) await worker.wake(body);
  expect(worker.showNotification).not.toHaveBeenCalled();
});

test("a change of terminal silences the first one's imported subscription, and replaces it", async () => {
  const worker = await setUp({}, { isRegistered: false });
  await updateState(worker.store, (state) => (state.owner = 'default/other'));
  await expect(worker.register()).rejects.toThrow('cannot reach');
  await worker.wake(envelope('1'));
  expect(worker.showNotification).not.toHaveBeenCalled();
  worker.respond({ secret: 'first' });
  expect(await worker.register()).toMatchObject({ newKeys: true });
});
