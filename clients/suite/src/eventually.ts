import { vi } from 'vitest';

/** Repeats an attempt until it no longer throws, slowly enough for the inbox's rate limit. */
export function eventually<T>(attempt: () => T | Promise<T>): Promise<T> {
  return vi.waitFor(attempt, { timeout: 90_000, interval: 200 });
}
