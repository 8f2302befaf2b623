import createClient from 'openapi-fetch';
import { noteDate } from '../lib/now';
import { ApiError, refusalOf } from './refusal';
import type { paths } from './schema';
import { login, logOut } from './token';
import type { Answer } from './types';

const TIME_LIMIT_MS = 30_000;

let revision: string | null = null;

/** The headers with which a change is refused if such settings have changed since the last read that has finished. */
export const ifUnchanged = (): Record<string, string> => (revision ? { 'carillon-if-unchanged-since': revision } : {});

async function send(request: Request): Promise<Response> {
  const { token } = login.get();
  if (token) request.headers.set('authorization', `Bearer ${token}`);
  const isStream = request.headers.get('accept') === 'application/x-ndjson';
  const signal = isStream ? request.signal : AbortSignal.any([request.signal, AbortSignal.timeout(TIME_LIMIT_MS)]);
  const askedAtMs = Date.now();
  const response = await fetch(request, { signal }).catch(() => {
    throw new ApiError('The node is not responding.', 'NO_ANSWER');
  });
  noteDate(response.headers.get('date'), askedAtMs);
  revision = response.headers.get('carillon-revision') ?? revision;
  if (response.ok) return response;

  const error = refusalOf(response.status, await response.json().catch(() => null));
  if (error.status === 401 && error.reason && token && token === login.get().token) logOut(error.message);
  throw error;
}

export const api = createClient<paths>({ baseUrl: new URL('.', location.href).href, fetch: send });

/** What a call answers. A refusal is thrown as an `ApiError`. */
export async function answer<T>(call: Promise<{ data?: T }>): Promise<Answer<T>> {
  return (await call).data as Answer<T>;
}

/** For `catch`: the refusal with this reason becomes null. */
export const nullIf = (reason: string) => (error: unknown) => {
  if (error instanceof ApiError && error.reason === reason) return null;
  throw error;
};

/**
 * What a call answers that has a terminal's id or a user's name in its path, if `field` of the answer repeats it.
 * Browsers resolve dots there however they are escaped, and a proxy may make `tv` of `/tv`.
 */
export async function answerOf<T>(id: string, field: keyof Answer<T>, call: () => Promise<{ data?: T }>) {
  const what = field === 'user' ? 'user' : 'terminal';
  if (id === '.' || id === '..') throw new Error(`A browser cannot request the ${what} "${id}". Use the command line.`);
  const data = await answer(call()).catch(nullIf('PATH_NOT_FOUND'));
  if (!data || data[field] !== id)
    throw new Error(
      `The response is not for the ${what} "${id}": a proxy rewrites paths. Configure it to forward them unchanged.`,
    );
  return data;
}
