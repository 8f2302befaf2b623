import type { PushNotification } from '../api/types';

export const NOTIFICATION_TYPE = 'application/vnd.carillon.notification+json';
/** The topic of a notification that names none. */
export const NOTIFICATION_TOPIC = 'notifications';

const isText = (value: unknown): boolean => typeof value === 'string';

export const isTextMap = (value: unknown): value is Record<string, string> =>
  !!value && typeof value === 'object' && !Array.isArray(value) && Object.values(value).every(isText);

/** Returns undefined for anything else: any publisher can claim the content type. */
export function parseNotification(json: string): PushNotification | undefined {
  try {
    const { title, body = '', link = '', image = '', data = {}, ...rest } = JSON.parse(json);
    const isValid = [title, body, link, image].every(isText) && isTextMap(data) && !Object.keys(rest).length;
    return isValid ? { title, body, link, image, data } : undefined;
  } catch {
    return undefined;
  }
}
