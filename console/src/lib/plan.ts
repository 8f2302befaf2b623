import type { Plan } from '../api/types';
import { formatDuration, plural, zonedTime } from './format';

export const IF_PAST = [
  ['IF_PAST_SEND', 'Send at once'],
  ['IF_PAST_SKIP', 'Do not send'],
  ['IF_PAST_NEXT_DAY', 'Send the next day'],
] as const;

const wallClock = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'short', timeZone: 'UTC' });

/** Empty if the plan has no time. */
export function startInWords({ at, atLocal }: Plan = {}): string {
  if (atLocal) return `${wallClock.format(Date.parse(`${atLocal}Z`))} local time`;
  return at ? zonedTime(Date.parse(at)) : '';
}

/** Empty if the plan releases to everybody at once. */
export function paceInWords({ perSecond, overMs, stages }: Plan = {}): string {
  if (perSecond) return `${plural(perSecond, 'terminal')} per second`;
  if (overMs) return `Spread over ${formatDuration(overMs)}`;
  if (!stages?.stages) return '';
  const steps = stages.stages
    .slice(0, -1)
    .map(
      ({ upto = 0, waitMs = 0, deliveredMin = 0 }) =>
        `${upto / 100}% (${deliveredMin / 100}% delivered after ${formatDuration(waitMs)})`,
    );
  return `${[...steps, 'everyone'].join(', then ')}; ${stages.onLow === 'HALT' ? 'recalled' : 'held'} if a stage misses its rate`;
}
