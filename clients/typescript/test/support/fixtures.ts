import { randomUUID } from 'node:crypto';
import { fileStore } from '../../src/file-store.js';
import type { Credential, Store } from '../../src/index.js';

/** Has the locks of a file store, but no file. */
export function memoryStore(): Store {
  let saved: string | undefined;
  return { ...fileStore(randomUUID()), load: async () => saved, save: async (content) => void (saved = content) };
}

export function envelope(id: string, more: object = {}): object {
  return { id, tag: `tag-${id}`, topic: 'news', notification: { title: `Title ${id}` }, ...more };
}

export function credentialFor(listeners: string[], lifetime = 3600, iat = Date.now() / 1000): Credential {
  const claims = Buffer.from(JSON.stringify({ iat, exp: iat + lifetime })).toString('base64url');
  return { terminal: 'tv-1', username: 'default', token: `header.${claims}.${randomUUID()}`, listeners };
}

/** A promise that the test resolves. */
export function gate(): { opened: Promise<void>; open(): void } {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}
