import type { PushContent, PushRequest, PushText } from '../api/types';
import { asText, fromBase64 } from './bytes';
import { NOTIFICATION_TYPE, parseNotification } from './notification';

function decoded(payload: string, contentType: string | undefined): PushText {
  const text = asText(fromBase64(payload));
  if (text === undefined) return { payload };
  const notification = contentType === NOTIFICATION_TYPE && parseNotification(text);
  return notification ? { notification } : { text };
}

/** A message and its translations, as in a request. */
export type Translated = PushText & Pick<PushRequest, 'texts'>;

export type Message = Translated & Pick<PushRequest, 'template' | 'variants'>;

export function decodeContent({ payload, texts, properties, template, variants }: PushContent): Message {
  const type = properties?.contentType;
  const translations = (texts: PushContent['texts']) =>
    Object.fromEntries(Object.entries(texts).map(([language, text]) => [language, decoded(text.payload, type)]));
  return {
    ...decoded(payload, type),
    texts: translations(texts),
    template,
    variants: variants.map(({ text, texts, ...variant }) => ({
      ...variant,
      ...(text && { text: decoded(text.payload, type), texts: translations(texts) }),
    })),
  };
}

/** Each text with its language. The default is first, and its language is empty. */
export const byLanguage = (message: Translated): [string, PushText][] => [
  ['', message],
  ...Object.entries(message.texts ?? {}).sort(([a], [b]) => a.localeCompare(b)),
];

export const isEmptyText = ({ notification, text, payload }: PushText): boolean =>
  !(notification?.title ?? text ?? payload)?.trim();
