import type { PushNotification } from '../api/types';

export const NOTIFICATION_TYPE = 'application/vnd.carillon.notification+json';
/** The topic of a notification that names none. */
export const NOTIFICATION_TOPIC = 'notifications';

const isText = (value: unknown): boolean => typeof value === 'string';

export const isTextMap = (value: unknown): value is Record<string, string> =>
  !!value && typeof value === 'object' && !Array.isArray(value) && Object.values(value).every(isText);

export const INTERRUPTIONS = [
  ['INTERRUPTION_PASSIVE', 'Passive: only added to the list'],
  ['INTERRUPTION_ACTIVE', 'Active: shown at once'],
  ['INTERRUPTION_TIME_SENSITIVE', 'Time-sensitive: breaks through a Focus'],
  ['INTERRUPTION_CRITICAL', 'Critical: overrides the mute switch'],
] as const;

/** An interruption level as payloads name it. */
export const levelName = (level = ''): string => level.replace('INTERRUPTION_', '').toLowerCase().replace('_', '-');

const isButton = (value: unknown): boolean =>
  isTextMap(value) && !!value.id && !!value.title && Object.keys(value).every((key) => /^(id|title|link)$/.test(key));

/** Returns undefined for anything else: any publisher can claim the content type. */
export function parseNotification(json: string): PushNotification | undefined {
  try {
    const { data = {}, badge, actions = [], interruption: name, ...texts } = JSON.parse(json);
    const interruption = INTERRUPTIONS.find(([level]) => levelName(level) === name)?.[0];
    const isValid =
      isText(texts.title) &&
      isTextMap(texts) &&
      Object.keys(texts).every((key) => /^(title|body|link|image|sound|channel|thread)$/.test(key)) &&
      isTextMap(data) &&
      (badge === undefined || Number.isInteger(badge)) &&
      (name === undefined || interruption) &&
      actions.every(isButton);
    return isValid ? { ...texts, data, badge, actions, interruption } : undefined;
  } catch {
    return undefined;
  }
}
