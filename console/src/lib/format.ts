import { now } from './now';

/** The API writes 64-bit integers as strings. */
export type Numeric = number | string;

const grouped = new Intl.NumberFormat('en');
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const listed = new Intl.ListFormat('en-GB');

export const count = (n: Numeric) => grouped.format(typeof n === 'string' ? BigInt(n) : n);
export const compact = (n: number) => short.format(n);
/** Never rounds to zero: one refusal in a minute still shows. */
export const rate = (n: number) =>
  n > 0 && n < 0.05 ? '<0.1' : count(n < 100 ? Math.round(n * 10) / 10 : Math.round(n));
export const plural = (n: Numeric, one: string, many = `${one}s`) => `${count(n)} ${Number(n) === 1 ? one : many}`;
export const capitalised = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);
export const nodesInWords = (ids: string[]) => `${ids.length === 1 ? 'node' : 'nodes'} ${listed.format(ids)}`;

/** Never rounds to none or to all: one terminal of a million still shows. */
export function percent(part: Numeric, whole: Numeric): string {
  if (!Number(whole)) return '–';
  const share = (100 * Number(part)) / Number(whole);
  if (share > 0 && share < 0.1) return '<0.1%';
  if (share > 99.9 && share < 100) return '>99.9%';
  return `${Number(share.toFixed(1))}%`;
}

export function bytes(n: Numeric): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, Number(n))) / 10));
  const value = Number(n) / 1024 ** power;
  return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${units[power]}`;
}

export const SECOND = 1000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

export function duration(ms: number): string {
  const [size, unit] =
    ms >= 2 * DAY
      ? [DAY, 'days']
      : ms >= HOUR
        ? [HOUR, 'h']
        : ms >= MINUTE
          ? [MINUTE, 'min']
          : ms >= SECOND
            ? [SECOND, 's']
            : [1, 'ms'];
  const value = ms / size;
  return `${count(Number(value.toFixed(value < 10 ? 1 : 0)))} ${unit}`;
}

export function relative(atMs: number, nowMs = now()): string {
  const distance = Math.abs(atMs - nowMs);
  if (distance < 2 * SECOND) return 'now';
  const unit = [distance >= 2 * DAY ? DAY : HOUR, MINUTE].find((size) => distance >= size) ?? SECOND;
  const text = duration(Math.round(distance / unit) * unit);
  return atMs < nowMs ? `${text} ago` : `in ${text}`;
}

const dayAndTime = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });
const withZone = new Intl.DateTimeFormat('en-GB', {
  day: 'numeric',
  month: 'short',
  year: 'numeric',
  hour: '2-digit',
  minute: '2-digit',
  timeZoneName: 'short',
});
const timeOnly = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const dayOnly = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium' });
const utcDay = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeZone: 'UTC' });

export const dateTime = (ms: Numeric) => dayAndTime.format(Number(ms));
export const zonedTime = (ms: number) => withZone.format(ms);
export const clock = (ms: Numeric) => timeOnly.format(Number(ms));
/** The time of day, with the date unless that is today. */
export const moment = (ms: Numeric) =>
  new Date(Number(ms)).toDateString() === new Date(now()).toDateString() ? clock(ms) : dateTime(ms);
export const localDay = (ms: number) => dayOnly.format(ms);
export const day = (ms: Numeric) => utcDay.format(Number(ms));

const UNITS: Record<string, number> = { ms: 1, s: SECOND, m: MINUTE, h: HOUR, d: DAY };

/** Milliseconds of "90s" or "1h 30m". `what` names the field in the error. */
export function parseDuration(text: string, what: string): number {
  const part = /(\d+(?:\.\d+)?)\s*(ms|s|m|h|d)\s*/g;
  const parts = [...text.matchAll(part)];
  if (!parts.length || text.replace(part, '').trim())
    throw new Error(`${what}: enter a duration such as 30s, 10m, 2h or 7d.`);
  return Math.round(parts.reduce((sum, [, n, unit]) => sum + Number(n) * UNITS[unit!]!, 0));
}

/** The exact inverse of `parseDuration`. */
export function formatDuration(ms: Numeric): string {
  let rest = Number(ms);
  const parts = Object.entries(UNITS)
    .reverse()
    .flatMap(([unit, size]) => {
      const whole = Math.floor(rest / size);
      rest %= size;
      return whole ? [`${whole}${unit}`] : [];
    });
  return parts.join(' ') || '0s';
}

/** A lifetime in whole seconds, for the API, to which 0 would mean its default. */
export const parseLifetime = (text: string, what: string) =>
  String(Math.max(1, Math.ceil(parseDuration(text, what) / SECOND)));

/** The bounds of a search from one day up to and including another, in the browser's time zone. */
export function dayRange(from?: string, until?: string): { sinceMs?: string; untilMs?: string } {
  const bound = (time: string) => (Date.parse(time) > 0 ? String(Date.parse(time)) : undefined);
  return { sinceMs: from && bound(`${from}T00:00`), untilMs: until && bound(`${until}T24:00`) };
}
