import type { Plan, PushRequest } from '../../api/types';
import { dependsOnStatus } from '../../lib/audience';
import { byLanguage, isEmptyText } from '../../lib/content';
import { dateTime } from '../../lib/format';
import { languageName } from '../../lib/language';
import { now } from '../../lib/now';

/** What the sender should know before confirming a push to this many terminals. */
export function warningsOf(request: PushRequest, audience: string, couldWake = false): string[] {
  const { release, lateAudience } = request;
  const texts = byLanguage(request);
  const empty = texts.filter(([, text]) => isEmptyText(text)).map(([language]) => languageName(language));
  const expression = request.audience?.expression ?? '';
  const hasBraces = texts.some(([, { notification, text }]) =>
    /\{\{\s*\w/.test(JSON.stringify(notification) ?? text ?? ''),
  );
  const warnings = [
    empty.length > 0 && (texts.length > 1 ? `The message is empty in: ${empty.join(', ')}.` : 'The message is empty.'),
    hasBraces &&
      !request.template &&
      'The text has {{…}}, which is sent as it is. Choose “Fill from tags” to fill it in.',
    expression === 'all' && 'This push goes to every terminal of the app.',
    audience === '0' && !lateAudience && !request.waitForDevice && 'No terminal matches, so nobody will get the push.',
    couldWake &&
      !request.wake &&
      'This notification wakes no locked phone or closed browser. Choose “Wake sleeping devices” to reach them.',
    isScheduled(release) &&
      !lateAudience &&
      dependsOnStatus(expression) &&
      'The recipients are fixed now, whatever they receive or open in the meantime. Choose “Late audience” to avoid that.',
    Date.parse(release?.at ?? '') <= now() &&
      `The time is in the past, so the push will be sent at once. The cluster's time is ${dateTime(now())}.`,
    Date.parse(`${release?.atLocal}+14:00`) <= now() &&
      release?.ifPast === 'IF_PAST_SEND' &&
      'That time has passed in some time zones. Any terminals there get the push at once.',
    (request.qos === 0 || request.nowOrNever) && 'Terminals that are not connected will not receive the push.',
  ];
  return warnings.filter((warning) => typeof warning === 'string');
}

export const isScheduled = ({ at = '', atLocal }: Plan = {}): boolean => !!atLocal || Date.parse(at) > now();
