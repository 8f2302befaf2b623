// Messages between the tabs and the service worker that share a store.

import type { Store } from './store.js';

export type TabMessage = 'report-queued' | 'signed-out' | 'taken-over';

export function openChannel(store: Store): BroadcastChannel {
  return new BroadcastChannel(`carillon/${store.name}`);
}

export function broadcast(store: Store, message: TabMessage): void {
  const channel = openChannel(store);
  channel.postMessage(message);
  channel.close();
}
