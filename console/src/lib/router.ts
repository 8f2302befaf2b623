import { formatHash, parseHash, type Query } from './hash';
import { createStore, useStore } from './store';

const route = createStore(parseHash(location.hash));
const readHash = () => route.set(parseHash(location.hash));
addEventListener('hashchange', readHash);

export const useRoute = () => useStore(route);

/** A link within the chosen app. */
export const href = (path: string[], query: Query = {}) =>
  formatHash({ path, query: { app: route.get().query.app, ...query } });

export function go(path: string[], query?: Query) {
  location.hash = href(path, query);
}

/** Changes what the page shows, without a new entry in the history. */
export function setQuery(changes: Query) {
  const { path, query } = route.get();
  history.replaceState(history.state, '', formatHash({ path, query: { ...query, ...changes } }));
  readHash();
}
