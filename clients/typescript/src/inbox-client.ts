import { members, parseJson } from './push.js';
import type { InboxAccess } from './state.js';
import { sleep } from './time.js';

const REQUEST_TIMEOUT_MS = 8_000;
/** A call starts no request after this, so that a woken worker has time left to show a placeholder. */
const LAST_ATTEMPT_MS = 12_000;

/** A subscription, as `PushSubscription.toJSON` returns it. It is `muted` while the app may not notify. */
export type WakeAddress = { webpush: { endpoint?: string; keys?: Record<string, string>; muted?: boolean } };

/** The secret or credential is no longer valid. */
export class Unauthorized extends Error {}

/** The inbox has refused a request for good. Its `reason` begins with the field at fault, if there is one. */
export class Refused extends Error {
  constructor(
    message: string,
    readonly reason: string,
  ) {
    super(message);
  }
}

/** Sends requests to the inbox of whichever edge responds. */
export class InboxClient {
  private edge = Math.floor(Math.random() * 2 ** 16);
  private notBefore = 0;

  async call(
    { urls, token }: InboxAccess,
    method: string,
    path: string,
    body?: object,
  ): Promise<Record<string, unknown>> {
    const deadline = performance.now() + LAST_ATTEMPT_MS;
    let edge = this.edge;
    let end = edge + urls.length;
    let mayRepeat = true;
    let failure = new Error('the inbox has asked this terminal to slow down; try again later');

    while (edge < end && Math.max(performance.now(), this.notBefore) < deadline) {
      if (this.notBefore > performance.now()) await sleep(this.notBefore - performance.now());
      const url = urls[edge % urls.length];
      let response: Response;
      let json: unknown;
      try {
        response = await fetch(`${url}${path}`, {
          method,
          headers: { Authorization: `Bearer ${token}`, ...(body && { 'Content-Type': 'application/json' }) },
          body: body && JSON.stringify(body),
          credentials: 'omit',
          redirect: 'error',
          signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
        });
        json = parseJson(await response.text());
      } catch (cause) {
        failure = new Error(`cannot reach ${url}; a page's origin must also be listed with \`carillon wake origins\``, {
          cause,
        });
        this.edge = ++edge;
        continue;
      }
      if (response.ok && json) return members(json);

      const { status } = response;
      const { error } = members(json);
      const isInbox = typeof error === 'string';
      failure = new Error(`${method} ${url} returned ${status}: ${isInbox ? error : 'not a response of an inbox'}`);
      // A proxy's or captive portal's 401 must not cost the terminal its secret.
      if (status === 401 && isInbox) throw new Unauthorized(failure.message);
      if (status === 429) {
        this.obeyRetryAfter(response);
      } else if (status === 408 || status >= 500 || !isInbox) {
        this.edge = ++edge;
        // An election is short, and the next wake may be days away.
        if (status === 503 && edge === end && mayRepeat) {
          mayRepeat = false;
          end += urls.length;
          this.obeyRetryAfter(response);
        }
      } else {
        throw new Refused(failure.message, error);
      }
    }
    throw failure;
  }

  private obeyRetryAfter({ headers }: Response): void {
    const seconds = Math.max(1, Number(headers.get('Retry-After')) || 0);
    this.notBefore = performance.now() + (seconds + Math.random()) * 1000;
  }
}
