// Rule 6.9, in a fake browser that removes the subscription at the third wake that shows nothing.

import { expect, onTestFinished, test, vi } from 'vitest';
import type { WorkerOptions } from '../../src/browser/worker.js';
import { Inbox } from '../../src/inbox.js';
import { envelope, gate } from '../support/fixtures.js';
import { setUp } from '../support/worker.js';

const IDS = ['1', '2', '3', '4'];
const INTACT = { silentWakes: 0, isRemoved: false };

const inWebKit = (options?: WorkerOptions) => setUp(options, { isWebKit: true });

test.each([
  ['sealed wakes', (id: string) => envelope(id)],
  ['signals', (id: string) => ({ id, tag: `tag-${id}`, placeholder: 'New' })],
])('four %s in a row each show their own push', async (_, body) => {
  const worker = await inWebKit();
  worker.respond({ pushes: IDS.map((id) => envelope(id)) });
  for (const id of IDS) await worker.wake(body(id));
  expect(worker.subscription).toEqual(INTACT);
  expect(worker.showNotification.mock.calls.map(([title]) => title)).toEqual(IDS.map((id) => `Title ${id}`));
});

test('copies of a wake that arrive at once repeat its notification without a sound', async () => {
  const onPush = vi.fn();
  const worker = await inWebKit({ onPush });
  await Promise.all(IDS.map(() => worker.wake(envelope('1'))));
  expect(worker.subscription).toEqual(INTACT);
  expect(onPush).toHaveBeenCalledOnce();
  expect(worker.titles()).toEqual(['Title 1']);
  expect(worker.showNotification.mock.calls.map(([, { silent }]) => silent)).toEqual([undefined, true, true, true]);
});

type Worker = Awaited<ReturnType<typeof setUp>>;

const causes: Record<string, (worker: Worker, id: string) => object | Promise<object>> = {
  'has expired': (_, id) => envelope(id, { expires: 1 }),
  'is malformed': () => ({}),
  'is declined by onPush': (_, id) => envelope(id, { topic: 'declined' }),
  'fails in onPush': (_, id) => envelope(id, { topic: 'failing' }),
  'is a recall push': (_, id) => ({
    id,
    tag: id,
    topic: 't',
    payload: '',
    content_type: 'application/vnd.carillon.recall',
  }),
  'is a signal for a push that is gone': ({ respond }, id) => {
    respond({ pushes: [] });
    return { id, tag: id };
  },
  'was taken by a tab': async ({ store }, id) => {
    await new Inbox(store, { onPush: () => {}, onError: () => {} }).wake(JSON.stringify(envelope(id)));
    return envelope(id);
  },
  'follows a logout': async ({ inbox }, id) => {
    await inbox.logOut().catch(() => {});
    return envelope(id, { placeholder: 'Private' });
  },
  'finds the store damaged': async ({ store }, id) => {
    await store.save('{');
    return envelope(id);
  },
};

test.each(Object.keys(causes))('a wake that %s shows a notice, and not its content', async (cause) => {
  const worker = await inWebKit({
    notice: 'Updated',
    onPush({ topic }) {
      if (topic === 'failing') throw new Error('full');
      return topic !== 'declined';
    },
  });
  for (const id of IDS) await worker.wake(await causes[cause]!(worker, id));
  expect(worker.subscription).toEqual(INTACT);
  expect(worker.titles()).toEqual(['Updated']);
  expect(worker.showNotification).toHaveBeenCalledTimes(IDS.length);
});

test('the next wake removes a notice, which is never reported', async () => {
  const worker = await inWebKit();
  await worker.wake(envelope('1', { expires: 1 }));
  expect(worker.titles()).toEqual(['New notification']);
  await worker.wake(envelope('2'));
  expect(worker.titles()).toEqual(['Title 2']);
  expect(await worker.reports()).toMatchObject({ delivered: ['2'], displayed: ['2'] });
});

test('an app that shows the push under its tag gets no notice beside it', async () => {
  const worker = await inWebKit({
    onPush({ tag }) {
      worker.showNotification('Own', { tag });
      return false;
    },
  });
  await worker.wake(envelope('1'));
  expect(worker.titles()).toEqual(['Own']);
});

test('a notice does not wait for a slow handler, and the push replaces it', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const handler = gate();
  const worker = await inWebKit({ onPush: () => handler.opened });
  const woken = worker.wake(envelope('1'));
  await vi.advanceTimersByTimeAsync(40_000);
  handler.open();
  await woken;
  expect(worker.subscription).toEqual(INTACT);
  expect(worker.titles()).toEqual(['Title 1']);
});

test('a declarative wake gets no notice', async () => {
  const worker = await inWebKit();
  for (let copy = 0; copy < 2; copy++)
    await worker.fire('push', { notification: { tag: 'tag-1', data: envelope('1') } });
  expect(worker.showNotification).not.toHaveBeenCalled();
});
