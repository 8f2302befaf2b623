// Converts a message, as callers write it, to the API's request.

import { type Audience, checked } from './audience.js';
import { mapValues } from './codec.js';
import type { Types } from './generated/methods.js';

export const minutes = (count: number): number => Math.round(count * 60_000);
export const hours = (count: number): number => minutes(count * 60);
export const days = (count: number): number => hours(count * 24);

type Content = Types['Notification'] | string | Uint8Array;

/** What one part of a push's users gets. */
export interface Variant {
  name: string;
  /** Its part of the users. Default: equal parts. */
  percent?: number;
  /** Of the same kind as the message's own content. Default: that content, with its translations. */
  text?: Content;
  /** The translations of `text`, by language tag. */
  texts?: Record<string, Content>;
  /** Its users get nothing. */
  holdout?: boolean;
}

/** A notification's fields, the API's other fields of a push, and shorthands. */
export type Message = Types['Notification'] &
  Types['PushFields'] & {
    /** The idempotency key. Default: a generated one, which covers the library's own retries. */
    key?: string;
    /** Translations by language tag, of the same kind as the message's own content, which is the default. */
    texts?: Record<string, Content>;
    /** Splits the users among 2 to 10 variants. */
    variants?: readonly Variant[];
    /** Releases the push at this instant. */
    at?: Date;
    /** Releases the push at this time in each terminal's zone, such as `2027-01-02T09:00`. */
    atLocal?: string;
    /** What happens in the zones where `atLocal` has passed. Default: `send`. */
    ifPast?: 'send' | 'skip' | 'next-day';
    /** What one device must do so that its user's other devices no longer need the push. */
    enough?: 'opened' | 'delivered';
  };

function withoutUndefined<T extends object>(fields: T): T | undefined {
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  return entries.length > 0 ? (Object.fromEntries(entries) as T) : undefined;
}

/** A misspelt value is passed on for the node to refuse. */
function enumValue<T>(prefix: string, value?: string): T {
  return (value && prefix + value.toUpperCase().replace('-', '_')) as T;
}

function apiText(content: Content): Types['Text'] {
  if (typeof content === 'string') return { text: content };
  return content instanceof Uint8Array ? { payload: content } : { notification: content };
}

function apiVariant({ text, texts, ...fields }: Variant): Types['Variant'] {
  return { ...fields, text: text === undefined ? undefined : apiText(text), texts: texts && mapValues(texts, apiText) };
}

export function pushRequest(audience: Audience, message: Message): Types['PushRequest'] {
  const { title, body, link, image, data, badge, sound, channel, thread, interruption, actions, ...options } = message;
  const { key, texts, variants, at, atLocal, ifPast, enough, release, ...fields } = options;
  const notification = { title, body, link, image, data, badge, sound, channel, thread, interruption, actions };
  const schedule = withoutUndefined<Types['Release']>({
    at: at?.toISOString(),
    atLocal,
    ifPast: enumValue('IF_PAST_', ifPast),
  });
  return {
    notification: withoutUndefined(notification),
    idempotencyKey: key,
    texts: texts && mapValues(texts, apiText),
    variants: variants?.map(apiVariant),
    enough: enumValue('ENOUGH_', enough),
    release: withoutUndefined({ ...release, ...schedule }),
    ...fields,
    audience: checked(audience),
  };
}
