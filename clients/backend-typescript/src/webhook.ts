import { Webhook } from 'standardwebhooks';

export { WebhookVerificationError } from 'standardwebhooks';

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
          terminal: string;
          alias?: string;
          reason: string;
        }>[];
      }
    >;

/** Checks the signature and age of a post, and parses it. `body` must be exactly what was received. */
export function verifyWebhook(
  secret: string,
  headers: Headers | Record<string, string | string[] | undefined>,
  body: string | Uint8Array,
): WebhookPost {
  const entries = Symbol.iterator in headers ? [...headers] : Object.entries(headers);
  const plain = Object.fromEntries(entries.map(([name, value]) => [name, [value].flat().join(' ')]));
  return new Webhook(secret).verify(body, plain) as WebhookPost;
}
