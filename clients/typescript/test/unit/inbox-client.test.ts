import { expect, test, vi } from 'vitest';
import { InboxClient } from '../../src/inbox-client.js';

test.each([401, 403, 404])("after a gateway's JSON with the status %i, the next edge is tried", async (status) => {
  const responses = [Response.json({ message: 'Refused' }, { status }), Response.json({ pushes: [] })];
  vi.stubGlobal('fetch', async () => responses.shift());
  const access = { urls: ['https://a.example', 'https://b.example'], token: 'secret' };
  expect(await new InboxClient().call(access, 'GET', '')).toEqual({ pushes: [] });
});
