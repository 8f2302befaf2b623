import { expect, test } from 'vitest';
import type { Terminal } from '../api/types';
import { wakeability } from './wakes';

test.each([
  [undefined, false, /No wake address/],
  [{ service: 'fcm', state: 'active' }, true, /Firebase/],
  [{ service: 'fcm', state: 'active', muted: true }, false, /permission/],
  [{ service: 'apns', state: 'no-service' }, false, /Apple.*not set up/],
  [{ service: 'webpush', state: 'suspended' }, false, /rejected/],
])('the address %j can wake: %s', (address, canWake, detail) =>
  expect(wakeability(address as Terminal['wakeAddress'])).toEqual({ canWake, detail: expect.stringMatching(detail) }),
);
