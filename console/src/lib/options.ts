import type { PushRequest, WakeOverrides } from '../api/types';
import { formatDuration } from './format';
import { IF_PAST, paceInWords, startInWords } from './plan';
import { visible } from './text';

export const ENOUGH = [
  ['ENOUGH_UNSPECIFIED', 'Every device gets the push'],
  ['ENOUGH_OPENED', 'One is enough, once opened'],
  ['ENOUGH_DELIVERED', 'One is enough, once delivered'],
] as const;

export const WAKE_FORMS = [
  ['SEALED', 'The encrypted message'],
  ['DECLARATIVE', 'The encrypted message, for Safari to show'],
  ['SIGNAL', 'Only a signal to fetch the message'],
  ['PLAIN', 'The message, readable by Google and Apple'],
] as const;

const nameOf = (names: readonly (readonly [string, string])[], chosen?: string): string | undefined =>
  names.find(([value]) => value === chosen)?.[1];

export function propertiesInWords(properties: PushRequest['properties'] = {}): string {
  const { contentType, payloadIsUtf8, responseTopic, correlationData, userProperties = [] } = properties;
  const parts = [
    contentType,
    payloadIsUtf8 && 'UTF-8',
    responseTopic && `response topic ${responseTopic}`,
    correlationData && 'correlation data',
    ...userProperties.map(({ name, value }) => `${name}=${value}`),
  ];
  return visible(parts.filter(Boolean).join(', '));
}

export const overridesInWords = (overrides: WakeOverrides = {}): string =>
  visible(
    Object.entries(overrides)
      .flatMap(([service, json]) => (json ? `${service}=${json}` : []))
      .join(', '),
  );

/** What spares a terminal the fallback. */
export const proofOf = ({ unlessOpened, unlessDisplayed }: NonNullable<PushRequest['fallback']>) =>
  unlessOpened ? 'opened' : unlessDisplayed ? 'displayed' : 'reached';

/** How a push is sent, in the same words for its review and for its page. */
export function optionsInWords(push: PushRequest): Record<string, string | false | undefined> {
  const { release, wake, fallback, enough, ttlMs, qos } = push;
  return {
    Recipients:
      release &&
      push.lateAudience !== undefined &&
      (push.lateAudience ? 'Selected when the push goes out' : 'Fixed when the push is accepted'),
    Category: push.category,
    'Opt-outs': push.ignoreOptOut && 'Ignored',
    Starts: startInWords(release) || 'Immediately',
    'If already past': release?.atLocal && nameOf(IF_PAST, release.ifPast),
    Pace: paceInWords(release),
    'Time to live': push.nowOrNever ? 'Now or never' : ttlMs && formatDuration(ttlMs),
    Priority: push.priority === 'URGENT' ? 'Urgent: ignores quiet hours' : 'Normal',
    QoS: qos?.toString(),
    'Collapse key': visible(push.collapseKey ?? ''),
    Devices: enough !== 'ENOUGH_UNSPECIFIED' && nameOf(ENOUGH, enough),
    'Without a device': push.waitForDevice && "Waits for the user's next one",
    'Wakes with': nameOf(WAKE_FORMS, wake?.form),
    Overrides: overridesInWords(wake?.overrides),
    Fallback:
      fallback &&
      `After ${formatDuration(fallback.afterMs ?? 0)}, unless ${proofOf(fallback)}` +
        (fallback.includeNative ? '; also for native addresses' : ''),
  };
}
