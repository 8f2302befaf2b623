// Merges the first attempts of concurrent pushes into batches. Each call keeps its own timeout, and is retried alone.

import { CarillonError, codeName, errorOf, LimitError } from './errors.js';
import { type Methods, ROUTES, type Types } from './generated/methods.js';
import type { Request } from './http.js';
import { type Budget, isTransient, mayHaveTakenEffect } from './retry.js';
import type { Transport } from './transport.js';

/** The longest time that a push waits for the requests in flight. */
const HOLD_MS = 3;
// Together these keep a batch below 1 MiB, a common limit of proxies.
const PUSHES_MAX = 100;
const PUSH_BYTES_MAX = 8 * 1024;
const NAMES_ONLY = /^(alias|user|terminal):("([^"\\]|\\.)*",?)+$/;

/** Undefined means that the push must be sent again alone. */
type Outcome = Types['PushResponse'] | undefined;

interface Call {
  request: Request;
  budget: Budget;
  resolve: (outcome: Outcome) => void;
  reject: (error: unknown) => void;
}

/** A batch is as slow as its slowest push, so a push that may take long is not merged. */
function isQuick(push: Types['PushRequest'], request: Request): boolean {
  return (
    Buffer.byteLength(request.body!) <= PUSH_BYTES_MAX &&
    NAMES_ONLY.test(push.audience?.expression ?? '') &&
    !push.nowOrNever
  );
}

function settle(call: Call, result: Types['PushResult']): void {
  if (result.response) return call.resolve(result.response);
  const error = errorOf({ ...result, code: codeName(result.code) });
  call.budget.outcomeUnknown ||= mayHaveTakenEffect(error);
  if (isTransient(error)) {
    // A result lacks the Retry-After of a single call, which has whole seconds.
    if (!mayHaveTakenEffect(error)) error.retryAfterMs = Math.max(1, Math.ceil(error.retryAfterMs / 1000)) * 1000;
  } else if (error instanceof LimitError || mayHaveTakenEffect(error)) {
    // Only a single call tells how long to wait for a quota.
    return call.resolve(undefined);
  }
  call.reject(error);
}

/** An outage or overload would have hit each call. Any other failure of a batch may be due to one push, or to its size. */
function fail(call: Call, error: unknown): void {
  call.budget.outcomeUnknown ||= !(error instanceof CarillonError) || mayHaveTakenEffect(error);
  if (!(error instanceof CarillonError && isTransient(error))) return call.resolve(undefined);
  const { code, reason, message, metadata, retryAfterMs } = error;
  call.reject(Object.assign(errorOf({ code, reason, message, metadata: { ...metadata } }), { retryAfterMs }));
}

export class Merger {
  readonly #transport: Transport;
  #inFlight = 0;
  #waiting: Call[] = [];
  #timer?: NodeJS.Timeout;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  push(push: Types['PushRequest']): Promise<Types['PushResponse']> {
    return this.#transport.call('Pushes_Push', push, undefined, (request, budget) =>
      isQuick(push, request) ? this.#join(request, budget) : this.#transport.attempt('Pushes_Push', request, budget),
    );
  }

  #join(request: Request, budget: Budget): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      const count = this.#waiting.push({ request, budget, resolve, reject });
      if (this.#inFlight === 0 || count === PUSHES_MAX) void this.#sendWaiting();
      else if (count === 1) this.#timer = setTimeout(() => void this.#sendWaiting(), HOLD_MS);
    });
  }

  async #sendWaiting(): Promise<void> {
    clearTimeout(this.#timer);
    const calls = this.#waiting.splice(0);
    const [oldest] = calls;
    if (!oldest) return;
    if (calls.length > 1) await this.#sendBatch(calls, oldest.budget);
    else await this.#attempt('Pushes_Push', oldest.request, oldest.budget).then(oldest.resolve, oldest.reject);
  }

  /** The request stops counting before its callers continue, so that their next push does not wait for it. */
  async #attempt<M extends keyof Methods>(
    method: M,
    request: Request,
    budget: Budget,
  ): Promise<Methods[M]['response']> {
    this.#inFlight++;
    try {
      return await this.#transport.attempt(method, request, budget);
    } finally {
      this.#inFlight--;
      void this.#sendWaiting();
    }
  }

  async #sendBatch(calls: Call[], budget: Budget): Promise<void> {
    const { verb, path } = ROUTES.Pushes_PushBatch;
    const body = `{"requests":[${calls.map((call) => call.request.body).join()}]}`;
    const request = { verb, path, body, newConnection: false };
    try {
      const { results } = await this.#attempt('Pushes_PushBatch', request, budget);
      if (results.length !== calls.length) throw new RangeError('a batch needs one result for each push');
      calls.forEach((call, index) => settle(call, results[index]!));
    } catch (error) {
      for (const call of calls) fail(call, error);
    }
  }
}
