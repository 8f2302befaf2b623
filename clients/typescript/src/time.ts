/** Timers fire immediately beyond this. */
const DELAY_MAX_MS = 2 ** 31 - 1;

/** Resolves after the delay, or as soon as the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const finish = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', finish);
      resolve();
    };
    const timer = setTimeout(finish, Math.min(ms, DELAY_MAX_MS));
    signal?.addEventListener('abort', finish);
  });
}

/** Rejects if the app's callback takes too long. The callback itself cannot be stopped. */
export async function within<T>(ms: number, what: string, work: T | Promise<T>): Promise<T> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`${what} did not finish within ${ms / 1000} s`)), ms);
  });
  try {
    return await Promise.race([work, timeout]);
  } finally {
    clearTimeout(timer);
  }
}

/** Exponential backoff with full jitter, so that terminals that lost the same edge do not return together. */
export function backoff(failures: number, maxMs = 30_000): number {
  return Math.random() * Math.min(maxMs, 500 * 2 ** failures);
}
