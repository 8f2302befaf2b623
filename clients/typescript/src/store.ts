/** Durable storage for one terminal, shared by its tabs and its service worker. */
export interface Store {
  /** The same for all who share the store. */
  readonly name: string;
  /** Returns undefined before the first save. */
  load(): Promise<string | undefined>;
  /** Replaces the content atomically, and resolves once it is on disk. */
  save(content: string): Promise<void>;
  /** Runs the task while nobody else holds the named lock. Rejects if the signal aborts before the task starts. */
  lock<T>(name: string, signal: AbortSignal, task: () => Promise<T>): Promise<T>;
}

/** A frozen tab may hold a lock, and a woken worker has about 30 s. */
const LOCK_WAIT_MS = 20_000;

export async function locked<T>(store: Store, name: string, task: () => Promise<T>): Promise<T> {
  const signal = AbortSignal.timeout(LOCK_WAIT_MS);
  try {
    return await store.lock(name, signal, task);
  } catch (error) {
    throw signal.aborted && error === signal.reason
      ? new Error(`timed out waiting for the lock ${name} of the store ${store.name}`)
      : error;
  }
}
