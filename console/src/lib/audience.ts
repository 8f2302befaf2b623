/** A name or value as the audience language takes it. */
export const quote = (value: string) =>
  /^[^\s(),"\\=<>]+$/.test(value) ? value : `"${value.replace(/["\\]/g, '\\$&')}"`;

export const pair = (key: string, value: string) => `${quote(key)}=${quote(value)}`;

/** All devices of the users who received a push, or one of a campaign, and opened it on none. */
export const unopened = (pushOrLabel: string) => `users(delivered:${pushOrLabel}) and not users(opened:${pushOrLabel})`;

/** Whether an audience changes as terminals receive or open another push. */
export const dependsOnStatus = (text: string): boolean =>
  /(^|[\s(])(delivered|pending|displayed|opened|woken|unwakeable|handed-over):/.test(text);

export const usesTopic = (text: string): boolean => text.match(TOKEN)?.includes('topic') ?? false;

/** Whether an audience has a term `user:`, with which a push that has a plan always has a late audience. */
export const namesUser = (text: string): boolean =>
  text.match(TOKEN)?.some((word) => word.startsWith('user:')) ?? false;

export type Wanted =
  | { kind: 'term' | 'operator' | 'tagKey' | 'has' | 'alias' | 'saved' | 'terminal' | 'address' | 'push' | 'nothing' }
  | { kind: 'tagValue'; key: string };

/** What may be written at the caret. A completion replaces `from` up to `to`, and begins with `prefix`. */
export type Context = Wanted & { prefix: string; from: number; to: number };

export const TOKEN = /[()]|(?:"(?:\\.?|[^"\\])*"?|[^\s()"])+/g;
const NAME = String.raw`(?:"(?:\\.|[^"\\])*"|[^",=<>])+`;
const TAG_KEY = new RegExp(`^tag:(${NAME})(?:[<>]=?|=)`);
const EARLIER_IDS = /^terminal:(?:(?:"(?:\\.|[^"\\])*"|[^",])+,)*/;

export const unquote = (text: string) => (text.startsWith('"') ? text.slice(1).replace(/\\(.)|"/g, '$1') : text);

/** A bare `model=phone` is taken as `tag:model=phone`. */
export const withBareTags = (text: string) =>
  text.replace(TOKEN, (word) => (!/^[a-z-]+:/.test(word) && TAG_KEY.test(`tag:${word}`) ? `tag:${word}` : word));

export function contextAt(text: string, caret: number): Context {
  const tokens = [...text.matchAll(TOKEN)].map((match) => ({
    word: match[0],
    from: match.index,
    to: match.index + match[0].length,
  }));
  const current = tokens.find(({ word, from, to }) => from < caret && caret <= to && word !== '(' && word !== ')');
  const start = current?.from ?? caret;
  const typed = text.slice(start, caret);
  const after = (head: string, wanted: Wanted): Context => ({
    ...wanted,
    prefix: unquote(typed.slice(head.length)),
    from: start + head.length,
    to: current?.to ?? caret,
  });

  const tag = TAG_KEY.exec(typed);
  if (tag) return after(tag[0], { kind: 'tagValue', key: unquote(tag[1]!) });
  const ids = EARLIER_IDS.exec(typed);
  if (ids) return after(ids[0], { kind: 'terminal' });
  const head = /^[a-z]+:/.exec(typed)?.[0];
  if (head === 'tag:') return after(head, { kind: 'tagKey' });
  if (head === 'has:') return after(head, { kind: 'has' });
  if (head === 'alias:' || head === 'user:') return after(head, { kind: 'alias' });
  if (head === 'saved:') return after(head, { kind: 'saved' });
  if (head === 'address:') return after(head, { kind: 'address' });
  if (head) return after(head, { kind: /^(delivered|pending|displayed|opened):/.test(head) ? 'push' : 'nothing' });

  const previous = tokens.findLast(({ to }) => to <= start)?.word;
  return after('', { kind: !previous || ['(', 'and', 'or', 'not'].includes(previous) ? 'term' : 'operator' });
}

export interface Suggestion {
  /** Ends with a space where nothing more belongs to it. */
  insert: string;
  hint?: string;
}

export const TERMS: Suggestion[] = [
  { insert: 'all ', hint: 'every registered terminal' },
  { insert: 'tag:', hint: 'with a tag: fw=2.3, fw<2.3' },
  { insert: 'terminal:', hint: 'by id, or several with commas' },
  { insert: 'alias:', hint: 'the terminals of a user' },
  { insert: 'user:', hint: 'the devices that a user has when the push is due' },
  { insert: 'users(', hint: 'all devices of the users in an audience' },
  { insert: 'has:', hint: 'with any value for a tag' },
  { insert: 'language:', hint: 'by language: es,pt' },
  { insert: 'zone:', hint: 'by time zone: Europe/Berlin' },
  { insert: 'address:', hint: 'by wake address: native, fcm' },
  { insert: 'online ', hint: 'connected now' },
  { insert: 'offline ', hint: 'not connected now' },
  { insert: 'topic ', hint: 'subscribers of the topic' },
  { insert: 'saved:', hint: 'a saved audience' },
  { insert: 'seen:', hint: 'connected recently: 30d' },
  { insert: 'sample:', hint: 'a fixed share of all terminals: 0-5%' },
  { insert: 'delivered:', hint: 'received a push or campaign' },
  { insert: 'pending:', hint: 'still waiting for a push or campaign' },
  { insert: 'displayed:', hint: 'displayed a push or campaign' },
  { insert: 'opened:', hint: 'opened a push or campaign' },
  { insert: 'woken:', hint: 'woken for the push with this id' },
  { insert: 'unwakeable:', hint: 'could not be woken for the push with this id' },
  { insert: 'handed-over:', hint: 'handed over by the fallback of the push with this id' },
  { insert: 'not ', hint: 'all terminals except' },
];

export const ADDRESSES: Suggestion[] = [
  { insert: 'any ', hint: 'with a wake address' },
  { insert: 'native ', hint: 'whose app has no Carillon library' },
  { insert: 'muted ', hint: 'without permission to notify' },
  { insert: 'webpush ', hint: 'at a Web Push service' },
  { insert: 'fcm ', hint: 'at Firebase' },
  { insert: 'apns ', hint: 'at Apple' },
  { insert: 'webhook ', hint: "on a channel of the app's webhook" },
];

export const OPERATORS: Suggestion[] = [
  { insert: 'and ', hint: 'in both' },
  { insert: 'and not ', hint: 'except' },
  { insert: 'or ', hint: 'in either' },
];

export function complete(text: string, context: Context, { insert }: Suggestion): { text: string; caret: number } {
  const before = text.slice(0, context.from);
  const head = before + (context.kind === 'operator' && before.endsWith(')') ? ' ' : '') + insert;
  const rest = text.slice(context.to);
  return { text: head + (insert.endsWith(' ') ? rest.trimStart() : rest), caret: head.length };
}
