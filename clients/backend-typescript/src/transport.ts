// Calls a method, with failover between nodes and the retries that the method allows.

import { randomUUID } from 'node:crypto';
import { decode, toJson, toQuery } from './codec.js';
import type { Settings } from './config.js';
import { CarillonError, UnavailableError } from './errors.js';
import { type Methods, ROUTES } from './generated/methods.js';
import { attempt, type Request } from './http.js';
import { Budget, isTransient, mayHaveTakenEffect } from './retry.js';

/** A call that can be repeated gives a node this share of its time, so that a frozen node cannot use it all up. */
const ATTEMPT_SHARE = 1 / 3;

/** Returns a UUID of version 7: the time and 74 random bits. A node stores ascending keys faster than scattered ones. */
function newKey(): string {
  const time = Date.now().toString(16).padStart(12, '0');
  return `${time.slice(0, 8)}-${time.slice(8)}-7${randomUUID().slice(15)}`;
}

function httpRequest(method: keyof Methods, { ...fields }: Record<string, unknown>): Request {
  const route = ROUTES[method];
  const path = route.path.replace(/{(\w+)}/g, (_, name: string) => {
    const value = String(fields[name] ?? '');
    if (!value) throw new TypeError(`${method} needs \`${name}\``);
    delete fields[name];
    return encodeURIComponent(value);
  });
  const request = { verb: route.verb, path, newConnection: route.retry === 'unsafe' };
  return route.body
    ? { ...request, body: toJson(fields) }
    : { ...request, path: `${path}?${toQuery(fields).join('&')}` };
}

export class Transport {
  readonly #settings: Settings;
  #node = 0;

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  budget(): Budget {
    return new Budget(this.#settings.timeoutMs);
  }

  /** Adds the app, and the fields that make a retry harmless. All attempts must have the same. */
  complete(method: keyof Methods, request: object): Record<string, unknown> & { idempotencyKey?: string } {
    const fields: Record<string, unknown> = { ...request };
    if (ROUTES[method].app) fields.app ??= this.#settings.app || 'default';
    if (method === 'Pushes_Push') fields.idempotencyKey ||= newKey();
    if (method === 'Terminals_SignIn' || method === 'Terminals_SignOut') fields.requestedAtMs ??= Date.now();
    return fields;
  }

  /** Sends a request once. If the node is unavailable, later attempts go to the next node. */
  async attempt<M extends keyof Methods>(method: M, request: Request, budget: Budget): Promise<Methods[M]['response']> {
    const { retry, response } = ROUTES[method];
    const { urls, timeoutMs } = this.#settings;
    const attemptMs = retry === 'unsafe' ? timeoutMs : timeoutMs * ATTEMPT_SHARE;
    const node = this.#node;
    try {
      const json = await attempt(urls[node]!, request, this.#settings, Math.min(attemptMs, budget.leftMs));
      return decode(json, response) as Methods[M]['response'];
    } catch (error) {
      // Concurrent calls that fail at one node move on only once.
      if (error instanceof UnavailableError && node === this.#node) this.#node = (node + 1) % urls.length;
      throw error;
    }
  }

  /** `first` replaces the first attempt. If `first` returns nothing, an ordinary attempt follows immediately. */
  async call<M extends keyof Methods>(
    method: M,
    given: Methods[M]['request'],
    budget = this.budget(),
    first?: (request: Request, budget: Budget) => Promise<Methods[M]['response'] | undefined>,
  ): Promise<Methods[M]['response']> {
    const { retry } = ROUTES[method];
    const fields = this.complete(method, given);
    const request = httpRequest(method, fields);
    for (; ; first = undefined) {
      try {
        return (first && (await first(request, budget))) ?? (await this.attempt(method, request, budget));
      } catch (error) {
        if (!(error instanceof CarillonError)) throw error;
        budget.outcomeUnknown ||= retry !== 'safe' && mayHaveTakenEffect(error);
        const mayRetry = retry === 'unsafe' ? error.code === 'UNAVAILABLE' : isTransient(error);
        if (mayRetry && (await budget.wait(error.retryAfterMs))) continue;
        error.outcomeUnknown = budget.outcomeUnknown;
        error.key = fields.idempotencyKey;
        throw error;
      }
    }
  }
}
