import { expect, onTestFinished, test, vi } from 'vitest';
import { parseEnvelope } from '../../src/push.js';
import { Receiver } from '../../src/receiver.js';
import { readState, updateState } from '../../src/state.js';
import { envelope, gate, memoryStore } from '../support/fixtures.js';

const push = (id: string, more?: object) => parseEnvelope(envelope(id, more));

function setUp(store = memoryStore()) {
  const handlers = { onPush: vi.fn(), onRecall: vi.fn() };
  return { store, receiver: new Receiver(store, handlers), ...handlers };
}

test('of a page and a worker that race for a push, one handles it', async () => {
  const page = setUp();
  const worker = setUp(page.store);
  await Promise.all([page.receiver.receive(push('1')), worker.receiver.receive(push('1'))]);
  expect([...page.onPush.mock.calls, ...worker.onPush.mock.calls]).toHaveLength(1);
});

test('a handler that hangs fails, and its push is handled again', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const { receiver, onPush } = setUp();
  onPush.mockReturnValueOnce(gate().opened);
  await Promise.all([expect(receiver.receive(push('1'))).rejects.toThrow('60 s'), vi.runAllTimersAsync()]);
  expect(await receiver.receive(push('1'))).toBe('new');
});

test('a push is recognised by its wave, which is all that an older node sends', async () => {
  const { receiver } = setUp();
  await receiver.receive(push('9'));
  expect(await receiver.receive(push('1', { wave: '9' }))).toBe('duplicate');
});

test.each([
  ['9', '10'],
  ['9007199254740992', '9007199254740993'],
])('push %s does not replace push %s of its collapse key', async (older, newer) => {
  const { receiver, onPush } = setUp();
  for (const id of [newer, older]) await receiver.receive(push(id, { tag: 'score' }));
  expect(onPush).toHaveBeenCalledOnce();
});

test('pushes of a collapse key are ordered by their own ids, not by those of their waves', async () => {
  const { receiver, onPush } = setUp();
  await receiver.receive(push('1', { tag: 'score', wave: '8' }));
  await receiver.receive(push('3', { tag: 'score' }));
  await receiver.receive(push('2', { tag: 'score', wave: '9' }));
  expect(onPush.mock.calls.map(([{ id }]) => id)).toEqual(['1', '3']);
});

test('a push that arrives after its recall is not handled', async () => {
  const { receiver, onPush, onRecall } = setUp();
  await receiver.recall(['1']);
  await receiver.receive(push('1'));
  expect(onPush).not.toHaveBeenCalled();
  expect(onRecall).not.toHaveBeenCalled();
});

test('a recall is repeated only if its handler fails, and skips a replaced push', async () => {
  const { receiver, onRecall } = setUp();
  for (const id of ['1', '2']) await receiver.receive(push(id, { tag: 'score' }));
  onRecall.mockRejectedValueOnce(new Error('busy'));
  await expect(receiver.recall(['1', '2'])).rejects.toThrow('busy');
  expect(await receiver.shown()).toEqual(['2']);
  await Promise.all([receiver.recall(['2']), receiver.recall(['2'])]);
  expect(onRecall.mock.calls.map(([{ id }]) => id)).toEqual(['2', '2']);
});

test('a full store forgets expired pushes first, then the oldest', async () => {
  const { receiver, store } = setUp();
  await updateState(store, ({ handled }) => {
    for (let id = 1; id <= 1100; id++) handled.push({ id: `${id}`, tag: `${id}`, expires: id === 3 ? 1 : undefined });
  });
  for (const id of ['2001', '2002']) await receiver.receive(push(id));
  const { handled } = await readState(store);
  expect([handled.length, handled[0]!.id, handled[1]!.id]).toEqual([1100, '2', '4']);
});
