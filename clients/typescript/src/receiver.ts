import type { Credential } from './credentials.js';
import { IDS_MAX, NO_ID, type Push, type Recall, type Signal } from './push.js';
import { appendIds, type Handled, readState, setOwner, type State, updateState } from './state.js';
import { locked, type Store } from './store.js';
import { within } from './time.js';

const HANDLED_MAX = 1000 + IDS_MAX;
const HANDLER_TIMEOUT_MS = 60_000;

/** A push is obsolete if its recall, or a newer push with its tag, arrived first. */
type Standing = 'new' | 'duplicate' | 'obsolete';

export interface Handlers {
  /** Called once for each push, which is acknowledged when the result resolves. If it throws, the push comes again. */
  onPush(push: Push): unknown;
  /** Called when a handled push is recalled. */
  onRecall?(recall: Recall): unknown;
  /** Called when a credential for another terminal has emptied the store. */
  onReset?(): unknown;
  /** Called for failures that no caller awaits. The default is `console.warn`. */
  onError?(error: Error): void;
}

export function warn(handlers: Pick<Handlers, 'onError'>, error: unknown): void {
  try {
    if (handlers.onError) handlers.onError(error instanceof Error ? error : new Error(String(error)));
    else console.warn('carillon:', error);
  } catch (failure) {
    console.warn('carillon: onError failed:', failure);
  }
}

/** Passes each push and recall to the app once, in whatever ways and order they arrive. */
export class Receiver {
  constructor(
    private readonly store: Store,
    private readonly handlers: Handlers,
  ) {}

  async setOwner(credential: Credential): Promise<void> {
    if (!(await setOwner(this.store, credential))) return;
    await within(HANDLER_TIMEOUT_MS, 'the reset handler', this.handlers.onReset?.());
  }

  /** Resolves when the push may be acknowledged. */
  receive(push: Push): Promise<Standing> {
    return this.ifNew(push, async () => {
      await within(HANDLER_TIMEOUT_MS, `the handler of push ${push.id}`, this.handlers.onPush(push));
      // Recording first would lose the push in a crash. This way it is repeated, under the same tag.
      if (push.id !== NO_ID) await updateState(this.store, (state) => record(state.handled, push));
    });
  }

  /** Runs the task if the push is new. The lock keeps page and worker apart. */
  ifNew(push: Signal, task: () => unknown): Promise<Standing> {
    return locked(this.store, `tag/${push.tag}`, async () => {
      const standing = push.id === NO_ID ? 'new' : standingOf(push, await readState(this.store));
      if (standing === 'new') await task();
      return standing;
    });
  }

  async recall(ids: string[]): Promise<void> {
    const shown = await updateState(this.store, (state) => {
      state.recalled = appendIds(state.recalled, ids);
      return state.handled.filter(({ id, gone }) => !gone && ids.includes(id));
    });
    const failures: unknown[] = [];
    for (const push of shown) await this.remove(push).catch((error) => failures.push(error));
    if (failures.length > 0) throw failures[0];
  }

  /** Returns the latest pushes whose recall would matter. */
  async shown(): Promise<string[]> {
    const { handled } = await readState(this.store);
    return handled
      .filter(({ gone }) => !gone)
      .slice(-IDS_MAX)
      .map(({ id }) => id);
  }

  private remove({ id, tag }: Recall): Promise<void> {
    const find = (state: State): Handled | undefined => state.handled.find((push) => push.id === id && !push.gone);
    return locked(this.store, `tag/${tag}`, async () => {
      if (!find(await readState(this.store))) return;
      await within(HANDLER_TIMEOUT_MS, `the recall handler of push ${id}`, this.handlers.onRecall?.({ id, tag }));
      await updateState(this.store, (state) => {
        const push = find(state);
        if (push) push.gone = 'recalled';
      });
    });
  }
}

function standingOf(push: Signal, { handled, recalled }: State): Standing {
  // A node that sends no metadata names only the wave.
  const wave = (of: Signal): string => of.wave ?? of.id;
  const isSame = (other: Handled): boolean => other.id === push.id || wave(other) === wave(push);
  // The ids that the cluster sends for one collapse key ascend in the order in which the pushes replace each other.
  const isNewer = (other: Handled): boolean => other.tag === push.tag && BigInt(other.id) > BigInt(push.id);
  if (handled.some(isSame)) return 'duplicate';
  return recalled.includes(push.id) || handled.some(isNewer) ? 'obsolete' : 'new';
}

function record(handled: Handled[], { id, wave, tag, expires }: Push): void {
  for (const older of handled) {
    if (older.tag === tag) older.gone ??= 'replaced';
  }
  handled.push({ id, wave, tag, expires });
  if (handled.length <= HANDLED_MAX) return;
  // The device's clock may be wrong, so it only chooses what to evict, and never one of the latest.
  const expired = handled.slice(0, -IDS_MAX).findIndex(({ expires = Infinity }) => expires < Date.now());
  handled.splice(Math.max(expired, 0), 1);
}
