import { createStore } from './store';

const KEY = 'carillon.theme';
const system = matchMedia('(prefers-color-scheme: dark)');

export const isDark = createStore(false);

export function applyTheme() {
  const chosen = localStorage.getItem(KEY);
  const dark = chosen ? chosen === 'dark' : system.matches;
  document.documentElement.style.colorScheme = dark ? 'dark' : 'light';
  isDark.set(dark);
}

/** Choosing what the system has means following it again. */
export function toggleTheme() {
  if (isDark.get() === system.matches) localStorage.setItem(KEY, isDark.get() ? 'light' : 'dark');
  else localStorage.removeItem(KEY);
  applyTheme();
}

system.addEventListener('change', applyTheme);
