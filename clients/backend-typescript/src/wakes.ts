// Imports devices and confirms wakes, in as many requests as they need.

import { split } from './batch.js';
import { CarillonError } from './errors.js';
import type { Types } from './generated/methods.js';
import type { Transport } from './transport.js';

export type AddressKind = 'webpush' | 'fcm' | 'fcm-installation' | 'apns' | 'apns-sandbox' | 'webhook';

export async function importDevices(
  transport: Transport,
  all: Iterable<Types['Device']> | AsyncIterable<Types['Device']>,
): Promise<Types['ImportDevicesResponse']> {
  const sums = {
    added: 0,
    changed: 0,
    unchanged: 0,
    haveLibrary: 0,
    duplicates: 0,
    deleted: 0,
    removedAddresses: 0,
    addressTaken: 0,
  };
  let imported = 0;
  for await (const devices of split(all)) {
    const counts = await transport.call('Wakes_ImportDevices', { devices }).catch((error: unknown) => {
      if (error instanceof CarillonError) {
        error.metadata.imported = String(imported);
        if (imported > 0) error.message += ` (in the request after the first ${imported} devices, which are imported)`;
      }
      throw error;
    });
    for (const name of Object.keys(sums) as (keyof typeof sums)[]) sums[name] += counts[name];
    imported += devices.length;
  }
  return sums;
}

export async function confirmWakes(transport: Transport, all: readonly string[]): Promise<number> {
  if (typeof all === 'string') throw new TypeError('confirmWakes needs a list of keys');
  let known = 0;
  for await (const keys of split(all)) known += (await transport.call('Wakes_Confirm', { keys })).known;
  return known;
}
