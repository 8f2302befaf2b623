export const toBase64 = (bytes: Uint8Array) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));

export const fromBase64 = (text: string) => Uint8Array.from(atob(text), (char) => char.charCodeAt(0));

export const toHex = (bytes: Uint8Array, between = '') =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(between);

/** Undefined unless the bytes are printable UTF-8. */
export function asText(bytes: Uint8Array): string | undefined {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[\0-\x08\x0e-\x1f]/.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}

export const utf8 = (text: string) => new TextEncoder().encode(text);

/** The beginning of a payload, as text or else in hexadecimal. */
export function excerpt(payload: Uint8Array, length: number): string {
  const text = asText(payload) ?? `0x${toHex(payload.subarray(0, length))}`;
  // A plain slice would keep the whole text in memory.
  return text.length > length ? [...text.slice(0, length), '…'].join('') : text;
}
