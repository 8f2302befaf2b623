import { toBase64, utf8 } from './bytes';

/** As on the command line. An edge computes the hash at each terminal's first login. */
const ROUNDS = 10_000;

/** Hashes a password, because the API accepts none in clear text. */
export async function hashPassword(password: string): Promise<string> {
  if (!crypto.subtle)
    throw new Error('A browser can hash passwords only on an HTTPS page. Use `carillon login passwd` instead.');
  const salt = crypto.getRandomValues(new Uint8Array(16));
  const key = await crypto.subtle.importKey('raw', utf8(password), 'PBKDF2', false, ['deriveBits']);
  const hash = await crypto.subtle.deriveBits({ name: 'PBKDF2', hash: 'SHA-512', salt, iterations: ROUNDS }, key, 512);
  return ['', 'pbkdf2-sha512', ROUNDS, toBase64(salt), toBase64(new Uint8Array(hash))].join('$');
}
