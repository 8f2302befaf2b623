import { mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { expect, onTestFinished, test } from 'vitest';
import { fileStore } from '../../src/file-store.js';
import { flushReports, queueReport } from '../../src/reports.js';
import { readState, setOwner, updateState } from '../../src/state.js';
import { memoryStore } from '../support/fixtures.js';

test('a file store is private, and loses no concurrent change', async () => {
  const directory = await mkdtemp(`${tmpdir()}/carillon-store-`);
  onTestFinished(() => rm(directory, { recursive: true }));
  const path = `${directory}/new/store.json`;
  await Promise.all(['1', '2', '3'].map((id) => queueReport(fileStore(path), 'opened', id)));
  expect((await readState(fileStore(path))).reports.opened).toEqual(['1', '2', '3']);
  expect((await stat(path)).mode & 0o777).toBe(0o600);
});

test('a damaged store is refused, not overwritten', async () => {
  const store = memoryStore();
  await store.save('{"inbox');
  await expect(queueReport(store, 'opened', '1')).rejects.toThrow('damaged');
  expect(await store.load()).toBe('{"inbox');
});

test('another terminal inherits neither reports nor the secret', async () => {
  const store = memoryStore();
  await setOwner(store, { username: 'app', terminal: 'a' });
  await queueReport(store, 'opened', '1');
  await updateState(store, (state) => (state.inbox = { urls: [], token: 'secret' }));
  await setOwner(store, { username: 'app', terminal: 'b' });
  const { inbox, reports } = await readState(store);
  expect([inbox, reports.opened]).toEqual([undefined, []]);
});

test('the last 1,000 valid reports are kept until they are confirmed, 100 at a time', async () => {
  const store = memoryStore();
  for (let id = 1; id <= 1001; id++) await queueReport(store, 'opened', `${id}`);
  await expect(queueReport(store, 'opened', '1\n2')).rejects.toThrow('decimal string');
  await expect(flushReports(store, ['opened'], () => Promise.reject(new Error('offline')))).rejects.toThrow('offline');
  const sent: string[][] = [];
  await flushReports(store, ['opened'], async (batch) => sent.push(batch[0]![1]));
  expect(sent.map((ids) => ids.length)).toEqual(Array(10).fill(100));
  expect(sent[0]![0]).toBe('2');
});
