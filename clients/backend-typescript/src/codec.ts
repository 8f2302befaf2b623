// Converts between the library's values and the API's JSON, where 64-bit integers and bytes are strings.

import { MESSAGES } from './generated/methods.js';

export function mapValues<T, U>(record: Record<string, T>, map: (value: T, key: string) => U): Record<string, U> {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value, key)]));
}

function exact(value: unknown): number {
  const number = Number(value);
  if (!Number.isSafeInteger(number)) throw new RangeError(`${value} is not an integer that JavaScript holds exactly`);
  return number;
}

export function toJson(request: object): string {
  return JSON.stringify(request, function (this: Record<string, unknown>, key, value: unknown) {
    // For a Buffer, `value` is already the result of its toJSON.
    const original = this[key];
    if (original instanceof Uint8Array) return Buffer.from(original).toString('base64');
    // NaN would become null, which the node reads as the field's default.
    return typeof value === 'number' ? exact(value) : value;
  });
}

export function toQuery(fields: object, prefix = ''): string[] {
  return Object.entries(fields).flatMap(([key, values]) =>
    [values ?? []]
      .flat()
      .flatMap((value) =>
        typeof value === 'object'
          ? toQuery(value, `${prefix}${key}.`)
          : `${encodeURIComponent(prefix + key)}=${encodeURIComponent(value)}`,
      ),
  );
}

/** `kind` is `int64`, `bytes` or a message's name, with the prefix `map:` for a map. Unknown fields stay as they are. */
export function decode(value: unknown, kind: string | undefined): unknown {
  if (!kind) return value;
  if (Array.isArray(value)) return value.map((item) => decode(item, kind));
  if (kind === 'int64') return exact(value);
  if (kind === 'bytes') return Buffer.from(value as string, 'base64');
  return mapValues(value as Record<string, unknown>, (field, key) =>
    decode(field, kind.startsWith('map:') ? kind.slice('map:'.length) : MESSAGES[kind]?.[key]),
  );
}
