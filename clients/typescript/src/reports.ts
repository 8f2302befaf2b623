// The durable queue of reports. Repeating a report is harmless, so senders need not exclude each other.

import { BUTTONS_MAX, IDS_MAX, isId, NO_ID } from './push.js';
import { appendIds, readState, type ReportKind, updateState } from './state.js';
import type { Store } from './store.js';
import { broadcast } from './tabs.js';

export type Batch = [kind: ReportKind, ids: string[]][];

export async function queueReport(store: Store, kind: ReportKind, id: string, button?: number): Promise<void> {
  // One malformed id would make the node refuse its batch forever.
  if (!isId(id)) throw new TypeError(`cannot report ${id} as ${kind}: a push id is a decimal string`);
  if (
    button !== undefined &&
    !(kind === 'opened' && Number.isInteger(button) && button >= 1 && button <= BUTTONS_MAX)
  ) {
    throw new TypeError(
      `cannot report the button ${button}: only opened takes one, as a position from 1 to ${BUTTONS_MAX}`,
    );
  }
  if (id === NO_ID) return;
  await updateState(store, ({ reports }) => {
    reports[kind] = appendIds(reports[kind], [button ? `${id}/${button}` : id]);
  });
  broadcast(store, 'report-queued');
}

/** Sends batches until none is left, and removes each once `send` has resolved. */
export async function flushReports(
  store: Store,
  kinds: ReportKind[],
  send: (batch: Batch) => Promise<unknown>,
): Promise<void> {
  for (;;) {
    const { reports } = await readState(store);
    const batch: Batch = kinds
      .filter((kind) => reports[kind].length > 0)
      .map((kind) => [kind, reports[kind].slice(0, IDS_MAX)]);
    if (batch.length === 0) return;
    await send(batch);
    await updateState(store, ({ reports }) => {
      for (const [kind, sent] of batch) reports[kind] = reports[kind].filter((id) => !sent.includes(id));
    });
  }
}
