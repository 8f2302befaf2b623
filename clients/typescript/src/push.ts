// Pushes, and the formats in which they arrive.

const NOTIFICATION_TYPE = 'application/vnd.carillon.notification+json';
const RECALL_TYPE = 'application/vnd.carillon.recall';
const INTERRUPTIONS = ['passive', 'active', 'time-sensitive', 'critical'] as const;

/** The id of `carillon wake test`, and of other messages without a status. */
export const NO_ID = '0';
/** The most ids that a node accepts in one list. */
export const IDS_MAX = 100;
export const BUTTONS_MAX = 3;

/** A button. */
export interface Action {
  id: string;
  title: string;
  /** Is opened instead of the notification's link. */
  link?: string;
}

export interface Notification {
  title: string;
  body?: string;
  link?: string;
  image?: string;
  data?: Record<string, string>;
  /** The number on the app's icon. 0 removes it. */
  badge?: number;
  /** A sound file in the app, or `none`. */
  sound?: string;
  channel?: string;
  thread?: string;
  interruption?: (typeof INTERRUPTIONS)[number];
  actions?: Action[];
}

export interface Push {
  /**
   * The id that the backend got, or the wave's id if the push has a collapse key and was not released at once. The API
   * accepts both. A string, because it may not fit a number.
   */
  id: string;
  /** The id of this terminal's wave, if it differs. */
  wave?: string;
  topic: string;
  /** The time of the release, in milliseconds since the Unix epoch. Absent below cluster level 8, like `expires`. */
  time?: number;
  expires?: number;
  urgent: boolean;
  /** Show the push under this name, so that a repetition or a newer push with its collapse key replaces it. */
  tag: string;
  collapseKey?: string;
  /** A push has either a notification or a payload. */
  notification?: Notification;
  payload?: Uint8Array;
  contentType?: string;
  /** In a wake, the title to show if there is no notification. */
  placeholder?: string;
}

export type Recall = Pick<Push, 'id' | 'tag'>;
/** What every wake says about its push. */
export type Signal = Pick<Push, 'id' | 'wave' | 'tag' | 'placeholder'>;

export function isId(value: unknown): value is string {
  return typeof value === 'string' && /^(0|[1-9]\d{0,19})$/.test(value) && BigInt(value) < 2n ** 64n;
}

/** Such a push has no content. It only makes the terminal ask which pushes were recalled. */
export function isRecallPush({ contentType }: Push): boolean {
  return contentType === RECALL_TYPE;
}

/** Returns no members for anything but an object. */
export function members(value: unknown): Record<string, unknown> {
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}

/** Returns undefined for invalid JSON, whose error would quote the text. */
export function parseJson(json = ''): unknown {
  try {
    return JSON.parse(json);
  } catch {
    return undefined;
  }
}

/** Parses an element of the inbox's `pushes`. */
export function parseEnvelope(value: unknown): Push {
  const json = members(value);
  // A backend can send any JSON object under the content type of notifications.
  if (json.notification) {
    return build(json, new TextEncoder().encode(JSON.stringify(json.notification)), NOTIFICATION_TYPE);
  }
  if (typeof json.payload !== 'string') throw new Error('malformed push: it has no notification and no payload');
  return build(json, fromBase64(json.payload), text(json.content_type));
}

/** Parses the decrypted body of a Web Push message. */
export function parseWake(body: string): { signal: Signal; push?: Push } {
  const outer = members(parseJson(body));
  let json = outer;
  if ('carillon_id' in outer) json = nativeEnvelope(outer);
  else if ('carillon_id' in members(outer.data)) json = nativeEnvelope(fromFirebase(outer));
  else if (outer.web_push === 8030) json = members(members(outer.notification).data);
  return { signal: parseSignal(json), push: 'topic' in json ? parseEnvelope(json) : undefined };
}

export function parsePublish(
  topic: string,
  payload: Uint8Array,
  properties: { contentType?: string; userProperties?: Record<string, string | string[]> } = {},
  hasMetadata = false,
): Push {
  const first = (name: string): string | undefined => [properties.userProperties?.[name]].flat()[0];
  const id = first('carillon-push') ?? NO_ID;
  // A node that has not granted metadata passes on a sender's property of that name.
  const metadata = hasMetadata && id !== NO_ID ? members(parseJson(first('carillon-metadata'))) : {};
  return build({ id, tag: `carillon-${id}`, ...metadata, topic }, new Uint8Array(payload), properties.contentType);
}

/** Accepts the URL alphabet too. */
export function fromBase64(encoded: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(encoded.replaceAll('-', '+').replaceAll('_', '/')), (byte) => byte.charCodeAt(0));
}

/** Converts a wake for an address without our library. It names no topic and no times. */
function nativeEnvelope({ carillon_id: id, tag, ...json }: Record<string, unknown>): Record<string, unknown> {
  if (typeof json.title !== 'string') throw new Error('malformed push: it has no title');
  // The sender's data can also have the key `custom`, but only with a string.
  const notification = typeof json.custom === 'object' ? fromOneSignal(json) : fromFlat(json);
  return { id, tag: text(tag) || `carillon-${text(id)}`, topic: 'notifications', notification };
}

/** Flattens the message that FCM builds for a browser with an FCM token. */
function fromFirebase({ data, notification }: Record<string, unknown>): Record<string, unknown> {
  const { link: url, ...rest } = members(data);
  return { ...rest, url, ...members(notification) };
}

function fromOneSignal({ title, alert, image, custom, o }: Record<string, unknown>): object {
  const { u: link, a: data } = members(custom);
  const actions = objects(o).map(({ i, n, u }) => ({ id: i, title: n, link: u }));
  return { title, body: alert || undefined, link, image, data, actions };
}

function fromFlat({ title, body, url, image, ...rest }: Record<string, unknown>): object {
  const data = strings(rest);
  return {
    title,
    body,
    link: url,
    image,
    data: Object.keys(data).length > 0 ? data : undefined,
    sound: rest.silent === true ? 'none' : undefined,
    actions: objects(rest.actions).map(({ action, title, url }) => ({ id: action, title, link: url })),
  };
}

function parseSignal({ id, wave, tag, placeholder }: Record<string, unknown>): Signal {
  if (!isId(id) || typeof tag !== 'string' || !tag) throw new Error('malformed push: it has no valid id and tag');
  return { id, wave: isId(wave) ? wave : undefined, tag, placeholder: text(placeholder) };
}

function build(json: Record<string, unknown>, payload: Uint8Array, contentType?: string): Push {
  if (typeof json.topic !== 'string') throw new Error('malformed push: it has no topic');
  const notification = contentType === NOTIFICATION_TYPE && parseNotification(payload);
  return {
    ...parseSignal(json),
    topic: json.topic,
    time: typeof json.time === 'number' ? json.time : undefined,
    expires: typeof json.expires === 'number' ? json.expires : undefined,
    urgent: json.urgent === true,
    collapseKey: text(json.collapse_key),
    ...(notification ? { notification } : { payload, contentType }),
  };
}

function parseNotification(payload: Uint8Array): Notification | undefined {
  const json = members(parseJson(new TextDecoder().decode(payload)));
  const { title, body, link, image, sound, channel, thread, data, badge } = json;
  if (typeof title !== 'string') return undefined;
  const notification: Notification = { title, ...strings({ body, link, image, sound, channel, thread }) };
  if (data) notification.data = strings(members(data));
  if (typeof badge === 'number' && badge >= 0) notification.badge = badge;
  const interruption = INTERRUPTIONS.find((level) => level === json.interruption);
  if (interruption) notification.interruption = interruption;
  const actions = objects(json.actions)
    .slice(0, BUTTONS_MAX)
    .map(({ id, title, link }): Partial<Action> => strings({ id, title, link }));
  // A report names a button by its position, so none can be left out.
  if (actions.length > 0 && actions.every(isAction)) notification.actions = actions;
  return notification;
}

function isAction(action: Partial<Action>): action is Action {
  return Boolean(action.id && action.title);
}

function objects(value: unknown): Record<string, unknown>[] {
  return Array.isArray(value) ? value.map(members) : [];
}

function strings(json: Record<string, unknown>): Record<string, string> {
  return Object.fromEntries(
    Object.entries(json).filter((entry): entry is [string, string] => typeof entry[1] === 'string'),
  );
}

function text(value: unknown): string | undefined {
  return typeof value === 'string' ? value : undefined;
}
