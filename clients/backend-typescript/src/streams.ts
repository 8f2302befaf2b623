// Reads receipts and events from a stored cursor.

import { readFile, rename, writeFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { CarillonError } from './errors.js';
import type { Types } from './generated/methods.js';
import { isTransient } from './retry.js';
import type { Transport } from './transport.js';

const POLL_MS = 500;

/** Keeps one reader's position in one stream. */
export interface CursorStore {
  load(): string | undefined | Promise<string | undefined>;
  save(cursor: string): unknown;
}

export interface StreamOptions {
  /** Where the position is kept between runs. */
  cursor?: CursorStore;
  /** Without a stored position, starts now instead of at the oldest item. */
  fromNow?: boolean;
  /** Waits for new items instead of ending. */
  follow?: boolean;
  /** Ends the loop after the current page. */
  signal?: AbortSignal;
  /** Receives the GapError, which is otherwise thrown. Reading then continues. */
  onGap?: (gap: GapError) => unknown;
}

export type Receipt = Types['ReceiptDelta'] & Pick<Types['ReceiptsResponse'], 'atMs' | 'coalesced'>;

/** Items after the cursor are gone. `lost` is set if a restore or recovery is the cause. */
export class GapError extends Error {
  override readonly name = 'GapError';

  constructor(readonly lost?: Types['Gap']) {
    super('some items after the cursor are no longer stored; pass `onGap` to continue without them');
  }
}

export function fileCursor(path: string): CursorStore {
  return {
    load: () =>
      readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'ENOENT') throw error;
        return undefined;
      }),
    async save(cursor) {
      await writeFile(`${path}.partial`, cursor, { flush: true });
      await rename(`${path}.partial`, path);
    },
  };
}

type Page = Pick<Types['ReceiptsPageResponse'], 'cursor' | 'more' | 'lost'> & { missed?: boolean };

async function* pages<P extends Page>(
  read: (from: { cursor?: string; fromNow?: boolean }) => Promise<P>,
  options: StreamOptions,
): AsyncGenerator<P> {
  const { cursor: store, fromNow, follow, signal, onGap } = options;
  const pause = (ms: number): Promise<void> => sleep(ms, undefined, { signal }).catch(() => {});
  let cursor = await store?.load();
  let hasRead = false;
  while (!signal?.aborted) {
    let page: P;
    try {
      page = await read(cursor ? { cursor } : { fromNow });
    } catch (error) {
      // A follower outlasts an outage, but a wrong address must not look like silence.
      if (!(follow && hasRead && error instanceof CarillonError && isTransient(error))) throw error;
      await pause(Math.max(POLL_MS, error.retryAfterMs));
      continue;
    }
    hasRead = true;
    if (page.lost || page.missed) {
      if (!onGap) throw new GapError(page.lost);
      await onGap(new GapError(page.lost));
    }
    yield page;
    // Only now has the caller handled every item of the page.
    if (page.cursor !== cursor) await store?.save(page.cursor);
    cursor = page.cursor;
    if (page.more) continue;
    if (!follow) return;
    await pause(POLL_MS);
  }
}

export async function* receipts(transport: Transport, options: StreamOptions): AsyncGenerator<Receipt> {
  for await (const page of pages((from) => transport.call('Pushes_ReceiptsPage', { ...from, expand: true }), options)) {
    for (const { deltas, atMs, coalesced } of page.messages)
      yield* deltas.map((delta) => ({ ...delta, atMs, coalesced }));
  }
}

export async function* events(transport: Transport, options: StreamOptions): AsyncGenerator<Types['Event']> {
  for await (const page of pages((from) => transport.call('Events_FollowPage', from), options)) yield* page.events;
}
