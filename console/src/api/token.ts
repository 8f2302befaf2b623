// The login is shared by all tabs through local storage. That outlives the browser, so a login has a lifetime.

import { createStore } from '../lib/store';

const KEY = 'carillon.login';
const LIFETIME_HOURS = 12;
const CHECK_EVERY_MS = 60_000;

interface Login {
  token: string | null;
  /** Why the login ended, unless the user logged out. */
  ended?: string;
}

function stored(): Record<string, unknown> {
  try {
    return JSON.parse(localStorage.getItem(KEY) ?? '') ?? {};
  } catch {
    return {};
  }
}

/** Reads the login, and deletes a token whose time is up. */
function read(): Login {
  const { token, atMs, ended } = stored();
  if (typeof token !== 'string') return { token: null, ended: typeof ended === 'string' ? ended : undefined };
  if (Math.abs(Date.now() - Number(atMs)) < LIFETIME_HOURS * 3_600_000) return { token };
  const expired = { token: null, ended: `A login lasts ${LIFETIME_HOURS} hours. Log in again.` };
  localStorage.setItem(KEY, JSON.stringify(expired));
  return expired;
}

export const login = createStore(read());

function refresh() {
  const next = read();
  if (next.token !== login.get().token || next.ended !== login.get().ended) login.set(next);
}

/** Follows the logins and logouts of other tabs, and ends a login whose time is up. */
export function watchLogin() {
  for (const event of ['storage', 'pageshow', 'focus']) addEventListener(event, refresh);
  setInterval(refresh, CHECK_EVERY_MS);
}

export function logIn(token: string) {
  localStorage.setItem(KEY, JSON.stringify({ token, atMs: Date.now() }));
  refresh();
}

export function logOut(ended?: string) {
  try {
    if (ended) localStorage.setItem(KEY, JSON.stringify({ ended }));
    else localStorage.removeItem(KEY);
  } catch {
    // The storage has no room for the reason.
    localStorage.removeItem(KEY);
  }
  login.set({ token: null, ended });
}
