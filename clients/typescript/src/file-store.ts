import { mkdir, open, readFile, rename, writeFile } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import type { Store } from './store.js';

/** The last task that holds or awaits each lock. */
const queues = new Map<string, Promise<void>>();

/** Returns a store in a file, which only one process may use at a time. */
export function fileStore(file: string): Store {
  const path = resolve(file);
  return {
    name: path,
    load: () => load(path),
    save: (content) => save(path, content),
    lock: (name, signal, task) => lock(`${path}/${name}`, signal, task),
  };
}

async function load(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

async function save(path: string, content: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  // The content includes the inbox secret.
  await writeFile(`${path}.new`, content, { mode: 0o600, flush: true });
  await rename(`${path}.new`, path);
  // Windows cannot sync a directory.
  if (process.platform === 'win32') return;
  const directory = await open(dirname(path));
  await directory.sync().finally(() => directory.close());
}

function lock<T>(key: string, signal: AbortSignal, task: () => Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const giveUp = (): void => reject(signal.reason);
    signal.addEventListener('abort', giveUp);
    const turn = Promise.resolve(queues.get(key))
      .then(() => {
        signal.removeEventListener('abort', giveUp);
        signal.throwIfAborted();
        return task();
      })
      .then(resolve, reject)
      .finally(() => {
        if (queues.get(key) === turn) queues.delete(key);
      });
    queues.set(key, turn);
  });
}
