// What the library keeps in a store.

import type { WakeAddress } from './inbox-client.js';
import { members, parseJson, type Push } from './push.js';
import { locked, type Store } from './store.js';

const VERSION = 1;

export type ReportKind = 'delivered' | 'displayed' | 'opened';

export interface Handled extends Pick<Push, 'id' | 'wave' | 'tag' | 'expires'> {
  /** Why its notification is no longer shown. */
  gone?: 'recalled' | 'replaced';
}

export interface InboxAccess {
  urls: string[];
  token: string;
  /** Kept to report a change of the permission. Stores of version 0.3 lack it. */
  address?: WakeAddress;
}

/** Lists have their oldest element first. */
export interface State {
  version: number;
  /** The app and terminal that the rest belongs to. */
  owner?: string;
  handled: Handled[];
  /** Kept because a wake can arrive after its recall. */
  recalled: string[];
  /** An entry of `opened` may end in its button, as in `42/2`. */
  reports: Record<ReportKind, string[]>;
  /** Present while a wake address is registered. */
  inbox?: InboxAccess;
  /** Lets a slow registration notice that a logout has overtaken it. */
  logouts?: number;
  /**
   * Set until the first registration, logout or change of owner: wakes may come to an imported address.
   * A store of version 0.3 is never new: it looks the same before a registration as after a logout by the backend.
   */
  isNew?: true;
}

function emptyState(): State {
  return {
    version: VERSION,
    handled: [],
    recalled: [],
    reports: { delivered: [], displayed: [], opened: [] },
    inbox: undefined,
    isNew: undefined,
  };
}

export async function readState(store: Store): Promise<State> {
  const content = await store.load();
  if (content === undefined) return { ...emptyState(), isNew: true };
  const state = parseJson(content);
  if (members(state).version !== VERSION) {
    throw new Error(`the store ${store.name} is damaged or from a newer library; upgrade, or delete the store`);
  }
  return state as State;
}

/** Changes the state atomically, and writes only if it has changed. */
export function updateState<T>(store: Store, change: (state: State) => T): Promise<T> {
  return locked(store, 'state', async () => {
    const state = await readState(store);
    const before = JSON.stringify(state);
    const result = change(state);
    const after = JSON.stringify(state);
    if (after !== before) await store.save(after);
    return result;
  });
}

/** Resolves when all changes that were requested so far have ended. */
export function awaitUpdates(store: Store): Promise<void> {
  return locked(store, 'state', () => Promise.resolve());
}

/** Empties the store and returns true if it was another terminal's, whose reports and wakes are not this one's. */
export function setOwner(
  store: Store,
  { username, terminal }: { username: string; terminal: string },
): Promise<boolean> {
  const owner = `${username}/${terminal}`;
  return updateState(store, (state) => {
    const changed = state.owner !== undefined && state.owner !== owner;
    if (changed) Object.assign(state, emptyState());
    state.owner = owner;
    return changed;
  });
}

/** Appends the ids that are new, and drops the oldest beyond 1,000. */
export function appendIds(list: string[], ids: string[]): string[] {
  return [...new Set([...list, ...ids])].slice(-1000);
}
