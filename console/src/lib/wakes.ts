import type { Terminal, WakeService } from '../api/types';
import { dateTime } from './format';

/** The level from which a push can decline a wake, an app can wake by default, and a recall can wake. */
export const WAKE_CHOICES_LEVEL = 9;

export const SERVICES = { webpush: 'Web Push', fcm: 'Firebase (FCM)', apns: 'Apple (APNs)', webhook: 'Own webhook' };

export type Service = keyof typeof SERVICES;

type Address = NonNullable<Terminal['wakeAddress']>;

const NATIVE_APPS: Partial<Record<Address['native'], string>> = {
  NATIVE_APP_PLATFORM: 'the platform',
  NATIVE_APP_ONESIGNAL: "OneSignal's SDK",
};

export function addressInWords({ service, state, sandbox, native, muted }: Address): Record<string, string | false> {
  const shownBy = NATIVE_APPS[native];
  return {
    'Wake address': [SERVICES[service as Service] ?? service, sandbox && 'sandbox', state].filter(Boolean).join(', '),
    'Native address':
      !!shownBy && `Notifications are shown by ${shownBy}. The app reports nothing, so its pushes end as sent.`,
    Muted: muted && 'The app has no permission to show notifications.',
  };
}

/** Whether a push can wake a terminal with this address, and through what or why not. */
export function wakeability(address?: Address): { canWake: boolean; detail: string } {
  if (!address) return { canWake: false, detail: 'No wake address' };
  const service = SERVICES[address.service as Service] ?? address.service;
  if (address.muted) return { canWake: false, detail: 'No permission to notify' };
  if (address.state === 'no-service') return { canWake: false, detail: `${service} is not set up` };
  if (address.state === 'suspended') return { canWake: false, detail: `${service} rejected the address` };
  return { canWake: true, detail: service };
}

export const pausesInWords = (account?: WakeService): string[] =>
  account?.pauses.map(({ destination, untilMs }) => `${destination} gets no wakes until ${dateTime(untilMs)}.`) ?? [];
