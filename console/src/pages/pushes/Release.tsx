import type { Status } from '../../api/types';
import { count, dateTime, percent, plural } from '../../lib/format';
import { startInWords } from '../../lib/plan';
import { isUnreleased, isWaitingForDevice } from '../../lib/states';
import { Notice } from '../../ui/Notice';

/** How far a push with a schedule, a pace or stages has gone out. */
export function Release({ status }: { status: Status }) {
  const { release, audience, recalled, audienceUnknown } = status;
  if (isWaitingForDevice(status))
    return <Notice tone="busy">The user has no device. The push waits for their next one until it expires.</Notice>;
  if (!release || (recalled && release.phase !== 'HALTED')) return null;
  const released = audienceUnknown
    ? 'The audience is unknown until the push goes out.'
    : `Released to ${count(release.released)} of ${plural(audience, 'terminal')}.`;
  const share = percent(release.share, 10_000);
  switch (release.phase) {
    case 'WAITING_FOR_TIME':
      return (
        <Notice tone="busy">
          {isUnreleased(status) && startInWords(status.plan)
            ? `Scheduled for ${startInWords(status.plan)}.`
            : `The release continues at ${dateTime(release.nextAtMs)}.`}{' '}
          {released}
        </Notice>
      );
    case 'HELD':
      return <Notice tone="warn">Held manually. {released}</Notice>;
    case 'HELD_LOW':
      return (
        <Notice tone="warn">
          Held, because only {share} had acknowledged the last stage. {released}
        </Notice>
      );
    case 'HALTED':
      return (
        <Notice tone="bad">
          Recalled, because only {share} had acknowledged the last stage. {released}
        </Notice>
      );
    default:
      return null;
  }
}
