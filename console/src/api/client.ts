import createClient from 'openapi-fetch';
import type { paths } from './schema';
import { login, logOut } from './token';
import type { Answer, Refusal } from './types';

const TIME_LIMIT_MS = 30_000;

export class ApiError extends Error {
  constructor(
    message: string,
    readonly reason: string,
  ) {
    super(message);
  }
}

async function send(request: Request): Promise<Response> {
  const { token } = login.get();
  if (token) request.headers.set('authorization', `Bearer ${token}`);
  const signal = AbortSignal.any([request.signal, AbortSignal.timeout(TIME_LIMIT_MS)]);
  const response = await fetch(request, { signal }).catch(() => {
    throw new ApiError('The node does not answer.', 'NO_ANSWER');
  });
  if (response.ok) return response;

  const body: Partial<Refusal> | null = await response.json().catch(() => null);
  const message = body?.error?.message ?? `The answer has the HTTP status ${response.status}.`;
  if (response.status === 401 && token && token === login.get().token) logOut(message);
  throw new ApiError(message, body?.error?.reason ?? '');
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

/** A terminal's id as the end of a path, where browsers would resolve dots however they are escaped. */
export function inPath(id: string): string {
  if (id === '.' || id === '..') throw new Error(`A browser cannot ask for the id "${id}". Use the command line.`);
  return id;
}
