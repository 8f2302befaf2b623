import { Webhook, WebhookVerificationError } from 'standardwebhooks';

export { WebhookVerificationError };

type Item<Fields> = Fields & { at_ms: number; [field: string]: unknown };
type Post<Type, Data> = {
  type: Type;
  timestamp: string;
  data: Data & { app: string; cursor: string; [field: string]: unknown };
};

/** A webhook's body, with the names that it has on the wire. */
export type WebhookPost =
  | Post<'carillon.receipts', { receipts: Item<{ push: number; state: string; terminals: number; ids?: string[] }>[] }>
  | Post<'carillon.events', { events: Item<{ id: number; kind: string; terminal: string }>[]; missed: boolean }>
  | Post<
      'carillon.fallback',
      {
        items: Item<{
          key: string;
          retry_key?: string;
          push: number;
          /** Empty if the item is for a user without a device. */
          terminal: string;
          alias?: string;
          reason: string;
          variant?: string;
        }>[];
      }
    >;

/** A notification as terminals get it. */
export interface WakeNotification {
  title: string;
  body?: string;
  link?: string;
  image?: string;
  data?: Record<string, string>;
  badge?: number;
  sound?: string;
  channel?: string;
  thread?: string;
  interruption?: 'passive' | 'active' | 'time-sensitive' | 'critical';
  actions?: { id: string; title: string; link?: string }[];
}

export interface Wake {
  /** Names the wake in its result and in `confirmWakes`. A retry has the same key. */
  key: string;
  push: number;
  terminal: string;
  token: string;
  expires_at_ms: number;
  /** Notifications with one tag replace each other. */
  tag: string;
  urgent: boolean;
  visible: boolean;
  category?: string;
  /** For a native address, what shows its notifications. */
  sdk?: 'platform' | 'onesignal';
  /** For a native address, or the form `PLAIN`. */
  notification?: WakeNotification;
  /** For a Carillon library, unless the address is native. */
  data?: Record<string, string>;
  /** The push's override for the webhook. */
  options?: Record<string, unknown>;
}

/** The body of a request to the wake webhook. */
export interface WakePost {
  type: 'carillon.wakes';
  timestamp: string;
  data: { app: string; channel: string; wakes: Wake[] };
}

/** The wake webhook responds with `{ results }`, which has one of these for each wake. */
export interface WakeResult {
  key: string;
  result:
    | 'accepted'
    | 'address-gone'
    | 'address-rejected'
    | 'message-rejected'
    | 'over-quota'
    | 'retry'
    | 'retry-channel'
    | 'unknown';
  retry_after_s?: number;
}

type AnyHeaders = Headers | Record<string, string | string[] | undefined>;

function verify(secret: string, headers: AnyHeaders, body: string | Uint8Array): unknown {
  const entries = Symbol.iterator in headers ? [...headers] : Object.entries(headers);
  const plain = Object.fromEntries(entries.map(([name, value]) => [name, [value].flat().join(' ')]));
  return new Webhook(secret).verify(body, plain);
}

/** Checks the signature and age of a post, and parses it. `body` must be exactly what was received. */
export function verifyWebhook(secret: string, headers: AnyHeaders, body: string | Uint8Array): WebhookPost {
  const post = verify(secret, headers, body) as WebhookPost;
  // The item of a user without a device has no terminal, but programs rely on a string. An empty body is undefined.
  if (post?.type === 'carillon.fallback') for (const item of post.data.items) item.terminal ??= '';
  return post;
}

/** Does the same for the wake webhook, and refuses other posts. */
export function verifyWakes(secret: string, headers: AnyHeaders, body: string | Uint8Array): WakePost {
  const post = verify(secret, headers, body) as WakePost | undefined;
  if (post?.type !== 'carillon.wakes') throw new WebhookVerificationError('the post is not of the type carillon.wakes');
  return post;
}
