// Decides which failures are retried, and for how long.

import { setTimeout as sleep } from 'node:timers/promises';
import { type CarillonError, UnavailableError } from './errors.js';

const BACKOFF_MIN_MS = 50;
const BACKOFF_MAX_MS = 2000;

export function isTransient(error: CarillonError): boolean {
  return error instanceof UnavailableError || ['RATE_EXCEEDED', 'TOO_MANY_CALLS'].includes(error.reason);
}

export function mayHaveTakenEffect(error: CarillonError): boolean {
  return ['UNKNOWN', 'CANCELLED', 'DEADLINE_EXCEEDED', 'INTERNAL'].includes(error.code);
}

/** The time that all attempts of one call share. */
export class Budget {
  /** The response to a write was lost. */
  outcomeUnknown = false;
  readonly #deadline: number;
  #backoffMs = BACKOFF_MIN_MS;

  constructor(timeoutMs: number) {
    this.#deadline = performance.now() + timeoutMs;
  }

  get leftMs(): number {
    return Math.max(1, this.#deadline - performance.now());
  }

  /** Waits for the next attempt. Returns false immediately if there would be no time left for it. */
  async wait(atLeastMs: number): Promise<boolean> {
    const delayMs = atLeastMs + this.#backoffMs * (0.5 + Math.random() / 2);
    if (delayMs >= this.leftMs) return false;
    this.#backoffMs = Math.min(2 * this.#backoffMs, BACKOFF_MAX_MS);
    await sleep(delayMs);
    return true;
  }
}
