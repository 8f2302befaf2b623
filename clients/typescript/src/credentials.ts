import { fromBase64, members, parseJson } from './push.js';
import { within } from './time.js';

const CALLBACK_TIMEOUT_MS = 30_000;
const RENEWAL_MIN_MS = 500;

/** A credential as the HTTP API or `carillon terminal credential --json` returns it. */
export interface Credential {
  terminal: string;
  username: string;
  token: string;
  listeners: string[];
}

/** Fetches a new credential from your backend. Returns null if the user is signed out, and throws to be retried. */
export type CredentialSource = () => Credential | null | Promise<Credential | null>;

export async function fetchCredential(source: CredentialSource): Promise<Credential | null> {
  const credential = await within(CALLBACK_TIMEOUT_MS, 'the credential callback', source());
  if (credential === null) return null;
  const { terminal, username, token, listeners } = members(credential);
  if (
    !Array.isArray(listeners) ||
    [terminal, username, token, ...listeners].some((value) => typeof value !== 'string')
  ) {
    throw new TypeError('the credential callback must return { terminal, username, token, listeners }, or null');
  }
  return credential;
}

/** Returns when to renew, by this device's clock: after 50 to 75% of the time that is left. */
export function renewalTime({ token }: Credential): number {
  const { iat, exp } = members(parseJson(new TextDecoder().decode(fromBase64(token.split('.')[1] ?? ''))));
  if (typeof iat !== 'number' || typeof exp !== 'number')
    throw new Error("the credential's token was not issued by Carillon");
  const lifetime = (exp - iat) * 1000;
  const left = exp * 1000 - Date.now();
  // An implausible time means that the clock is wrong. Trusting it would renew constantly, or too late.
  const usable = left > lifetime / 10 && left < lifetime ? left : lifetime;
  return Date.now() + Math.max(RENEWAL_MIN_MS, usable * (0.5 + Math.random() / 4));
}

/** Returns the listeners with one of the schemes; only those with TLS if there are any, so that nobody can downgrade. */
export function chooseListeners({ listeners }: Credential, schemes: ('mqtt' | 'ws')[]): string[] {
  for (const suffix of ['s://', '://']) {
    // Ordered by scheme, so that consecutive attempts go to different edges.
    const urls = schemes.flatMap((scheme) => listeners.filter((url) => url.startsWith(scheme + suffix)));
    if (urls.length > 0) return urls;
  }
  throw new Error(`the credential has no listener for ${schemes.join(' or ')}; set mqtt.wss_address on the edges`);
}
