// Sends any number of pushes in batches, and turns the refusals inside a successful response into an error.

import { toJson } from './codec.js';
import { CarillonError, codeName, errorOf, type Status } from './errors.js';
import type { Types } from './generated/methods.js';
import { isTransient, mayHaveTakenEffect } from './retry.js';
import type { Transport } from './transport.js';

const ITEMS_MAX = 1000;
// Below 1 MiB, the default limit of nginx, with room for the JSON around the items.
const BYTES_MAX = 1_000_000;

/** Some pushes failed. Both maps are keyed by the push's position in the input. */
export class BatchError extends Error {
  override readonly name = 'BatchError';

  constructor(
    readonly accepted: Map<number, Types['PushResponse']>,
    readonly failed: Map<number, CarillonError>,
  ) {
    const [index, first] = [...failed][0]!;
    super(
      `${failed.size} of ${accepted.size + failed.size} pushes failed, the first at index ${index}: ${first.message}`,
    );
  }
}

interface Item {
  request: Types['PushRequest'];
  response?: Types['PushResponse'];
  error?: CarillonError;
}

function fail(item: Item, status: Status, outcomeUnknown: boolean): CarillonError {
  const error = errorOf(status);
  error.key = item.request.idempotencyKey;
  error.outcomeUnknown = outcomeUnknown || Boolean(item.error?.outcomeUnknown);
  item.error = error;
  return error;
}

/** Groups items into requests, and reads only as far as the next request needs. */
export async function* split<T>(
  items: Iterable<T> | AsyncIterable<T>,
  sent: (item: T) => object = (item) => [item],
): AsyncGenerator<T[]> {
  let batch: T[] = [];
  let room = BYTES_MAX;
  for await (const item of items) {
    const bytes = Buffer.byteLength(toJson(sent(item)));
    if (batch.length === ITEMS_MAX || (batch.length > 0 && bytes > room)) {
      yield batch;
      batch = [];
      room = BYTES_MAX;
    }
    batch.push(item);
    room -= bytes;
  }
  if (batch.length > 0) yield batch;
}

/** Gives every item a response or an error. Returns the error if the call as a whole failed. */
async function send(transport: Transport, items: Item[]): Promise<CarillonError | undefined> {
  let budget = transport.budget();
  do {
    let results: Types['PushResult'][];
    try {
      ({ results } = await transport.call('Pushes_PushBatch', { requests: items.map((item) => item.request) }, budget));
    } catch (error) {
      if (!(error instanceof CarillonError)) throw error;
      for (const item of items) fail(item, error, error.outcomeUnknown).retryAfterMs = error.retryAfterMs;
      return error;
    }
    for (const [index, item] of items.entries()) {
      const result = results[index]!;
      item.response = result.response;
      if (item.response) continue;
      const error = fail(item, { ...result, code: codeName(result.code) }, budget.outcomeUnknown);
      error.outcomeUnknown ||= mayHaveTakenEffect(error);
    }
    // Under a rate limit a batch may take long, so only the time without progress counts.
    if (items.some((item) => item.response)) budget = transport.budget();
    items = items.filter((item) => !item.response && isTransient(item.error!));
  } while (items.length > 0 && (await budget.wait(Math.min(...items.map((item) => item.error!.retryAfterMs)))));
}

export async function pushAll(
  transport: Transport,
  requests: Types['PushRequest'][],
): Promise<Types['PushResponse'][]> {
  const items = requests.map((request): Item => ({ request: transport.complete('Pushes_Push', request) }));
  let stoppedBy: CarillonError | undefined;
  // A push that cannot be encoded must throw before any is sent.
  const batches: Item[][] = [];
  for await (const batch of split(items, (item) => item.request)) batches.push(batch);
  for (const batch of batches) {
    if (stoppedBy) for (const item of batch) fail(item, stoppedBy, false);
    else stoppedBy = await send(transport, batch);
  }
  const accepted = new Map<number, Types['PushResponse']>();
  const failed = new Map<number, CarillonError>();
  items.forEach(({ response, error }, index) => (response ? accepted.set(index, response) : failed.set(index, error!)));
  if (failed.size > 0) throw new BatchError(accepted, failed);
  return [...accepted.values()];
}
