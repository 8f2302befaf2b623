// The browser's Web Push subscription.

import type { WakeAddress } from '../inbox-client.js';
import { fromBase64 } from '../push.js';
import { within } from '../time.js';

/** Browsers wait indefinitely for a push service that they cannot reach. */
const SUBSCRIBE_TIMEOUT_MS = 15_000;

export function subscribe(
  registration: ServiceWorkerRegistration,
  { vapidKey, newKeys }: { vapidKey?: string; newKeys: boolean },
): Promise<WakeAddress> {
  if (!vapidKey) throw new Error('the app has no Web Push service; run `carillon wake set webpush`');
  return within(
    SUBSCRIBE_TIMEOUT_MS,
    "subscribing at the browser's push service",
    replace(registration.pushManager, fromBase64(vapidKey), newKeys),
  );
}

export async function unsubscribe({ pushManager }: ServiceWorkerRegistration): Promise<void> {
  // On iOS, only Home Screen apps have a push manager.
  const subscription = await pushManager?.getSubscription();
  await subscription?.unsubscribe();
}

async function replace(manager: PushManager, key: Uint8Array<ArrayBuffer>, newKeys: boolean): Promise<WakeAddress> {
  const old = await manager.getSubscription();
  const oldKey = new Uint8Array(old?.options.applicationServerKey ?? new ArrayBuffer(0));
  // A browser refuses to subscribe while it has a subscription for another key.
  if (newKeys || oldKey.join() !== key.join()) await old?.unsubscribe();
  const subscription = await manager.subscribe({ userVisibleOnly: true, applicationServerKey: key });
  return { webpush: subscription.toJSON() };
}
