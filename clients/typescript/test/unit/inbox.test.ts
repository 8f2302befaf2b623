import { expect, test, vi } from 'vitest';
import { Inbox } from '../../src/inbox.js';
import { updateState } from '../../src/state.js';
import { memoryStore } from '../support/fixtures.js';

test('a refused zone fails the call only if the app has named it', async () => {
  const stored: string[] = [];
  vi.stubGlobal('fetch', async (_: string, { body }: { body: string }) => {
    if (body.includes('time_zone')) return Response.json({ error: 'time_zone: unknown' }, { status: 400 });
    stored.push(body);
    return Response.json({});
  });
  const [store, onError] = [memoryStore(), vi.fn()];
  await updateState(store, (state) => (state.inbox = { urls: ['https://a.example'], token: 'secret' }));
  const inbox = new Inbox(store, { onPush: vi.fn(), onError });
  await inbox.setProfile({ language: 'de', timeZone: 'auto' });
  expect(stored).toEqual(['{"language":"de"}']);
  expect(onError).toHaveBeenCalledOnce();
  await expect(inbox.setProfile({ timeZone: 'Mars' })).rejects.toThrow('time_zone');
});
