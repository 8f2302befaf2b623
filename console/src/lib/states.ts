import type { Status } from '../api/types';
import { count } from './format';
import { now } from './now';

/** In the order of the bar. They add up to the audience. */
export const STATES = ['delivered', 'sent', 'pending', 'expired', 'cancelled', 'collapsed', 'dropped'] as const;
/** What applications report, beside the states. */
export const REPORTS = ['displayed', 'opened'] as const;
/** The results of waking and of a fallback, beside the states. */
export const MARKS = ['woken', 'unwakeable', 'handed-over'] as const;
/** What pushes can be searched by. */
export const OUTCOMES = [...STATES, ...REPORTS];
export const OUTCOMES_AND_MARKS = [...OUTCOMES, ...MARKS];

export type State = (typeof STATES)[number];
export type Outcome = (typeof OUTCOMES_AND_MARKS)[number];
export type Counts = Partial<Record<Outcome, string>>;

export const MEANING: Record<Outcome, string> = {
  delivered: 'Acknowledged by the terminal.',
  sent: 'Handed to a connection or a push service, and not acknowledged. For a native address this is success, because its app reports nothing.',
  pending: 'Waiting for delivery, or in flight.',
  expired: 'The time to live ended before delivery.',
  cancelled: 'Recalled before delivery.',
  collapsed: 'Replaced by a newer push before delivery.',
  dropped: 'Delivery was abandoned.',
  displayed: 'The application reported the push as displayed.',
  opened: 'The application reported the push as opened.',
  woken: 'A push service accepted the wake. A native address is then sent; others stay pending until they report.',
  unwakeable: 'The terminal could not be woken. It can still receive the push by connecting.',
  'handed-over': 'Not reached by the deadline, and handed over to the fallback webhook.',
};

export const amount = (counts: Counts, outcome: Outcome) => Number(counts[outcome] ?? 0);

export type Tone = 'good' | 'busy' | 'warn' | 'bad' | 'plain';

/** Counts the terminals that are known to have a push. If it wakes, `sent` can mean that an acknowledgement is missing. */
export const reached = (status: Status): number =>
  amount(status, 'delivered') + (status.wake ? 0 : amount(status, 'sent'));

/** Where a push stands, in a word. */
export function phaseOf(status: Status): { word: string; tone: Tone } {
  const { release } = status;
  if (release?.phase === 'HALTED') return { word: 'Halted', tone: 'bad' };
  if (status.recalled) return { word: 'Recalled', tone: 'plain' };
  if (release?.phase === 'HELD' || release?.phase === 'HELD_LOW') return { word: 'Held', tone: 'warn' };
  if (isWaitingForDevice(status)) return { word: 'Awaits device', tone: 'busy' };
  if (release?.phase === 'WAITING_FOR_TIME')
    return { word: release.released === '0' ? 'Scheduled' : 'Releasing', tone: 'busy' };
  if (status.pending !== '0' || status.audienceUnknown) return { word: 'In progress', tone: 'busy' };
  const all = status.audience !== '0' && reached(status) === Number(status.audience);
  return all ? { word: 'Complete', tone: 'good' } : { word: 'Settled', tone: 'plain' };
}

export const isWaitingForDevice = ({ waitsForDevice, release }: Status): boolean =>
  waitsForDevice && Number(release?.nextAtMs ?? 0) <= now();

/** Whether a push is scheduled or held, and has gone to nobody yet. */
export const isUnreleased = ({ recalled, release }: Status): boolean =>
  !recalled && release?.released === '0' && ['WAITING_FOR_TIME', 'HELD'].includes(release.phase);

/** The size of an audience, of which all or a part may not be evaluated yet. */
export function sizeOf({ audience, audienceUnknown }: Status): string {
  if (!audienceUnknown) return count(audience);
  return audience === '0' ? 'Unknown' : `${count(audience)}+`;
}
