import { createStore } from '../lib/store';

const KEY = 'carillon.token';

/** `ended` is why the cluster took the last token no more. */
export const login = createStore<{ token: string | null; ended?: string }>({ token: sessionStorage.getItem(KEY) });

export function logIn(token: string) {
  sessionStorage.setItem(KEY, token);
  login.set({ token });
}

export function logOut(ended?: string) {
  sessionStorage.removeItem(KEY);
  login.set({ token: null, ended });
}
