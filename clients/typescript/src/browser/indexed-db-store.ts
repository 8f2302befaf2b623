import type { Store } from '../store.js';

const TABLE = 'terminal';
const KEY = 'state';

/** Returns a store that the origin's pages and workers share. Give each terminal of an origin its own name. */
export function indexedDbStore(name = 'carillon'): Store {
  if (!globalThis.indexedDB || !navigator.locks) {
    throw new Error('indexedDbStore needs a browser, with HTTPS or localhost; in Node, use fileStore');
  }
  return {
    name,
    load: () => transact<string | undefined>(name, 'readonly', (table) => table.get(KEY)),
    save: async (content) => void (await transact(name, 'readwrite', (table) => table.put(content, KEY))),
    lock: async (lock, signal, task) => await navigator.locks.request(`carillon/${name}/${lock}`, { signal }, task),
  };
}

/** Opens the database each time, because browsers drop the connections of pages in the background. */
async function transact<T>(
  name: string,
  mode: IDBTransactionMode,
  operation: (table: IDBObjectStore) => IDBRequest<T>,
): Promise<T> {
  const database = await new Promise<IDBDatabase>((resolve, reject) => {
    const request = indexedDB.open(name, 1);
    request.onupgradeneeded = () => request.result.createObjectStore(TABLE);
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
  return new Promise<T>((resolve, reject) => {
    const transaction = database.transaction(TABLE, mode, { durability: 'strict' });
    const request = operation(transaction.objectStore(TABLE));
    transaction.oncomplete = () => resolve(request.result);
    transaction.onabort = () => reject(transaction.error);
  }).finally(() => database.close());
}
