import { asText, fromBase64 } from '../lib/bytes';
import { answer, answerOf, api } from './client';

export const readUser = (app: string, user: string, signal: AbortSignal) =>
  answerOf(user, 'user', () => api.GET('/v1/aliases/{user}', { params: { path: { user }, query: { app } }, signal }));

export const eraseUser = (app: string, user: string) =>
  answer(api.POST('/v1/aliases/{user}:erase', { params: { path: { user } }, body: { app } }));

/** Joins all pages. A push has `text` in place of `payload` if it is text. */
export async function exportUser(app: string, user: string, signal: AbortSignal) {
  const read = (after?: string) =>
    answer(api.POST('/v1/aliases/{user}:export', { params: { path: { user } }, body: { app, after }, signal }));
  const { next, ...first } = await read();
  const pages = [first];
  for (let after = next; after;) {
    const page = await read(after);
    pages.push(page);
    after = page.next;
  }
  const pushes = pages
    .flatMap(({ pushes }) => pushes)
    .map(({ payload, ...push }) => {
      const text = asText(fromBase64(payload));
      return text === undefined ? { ...push, payload } : { ...push, text };
    });
  return { ...first, pushes, events: pages.flatMap(({ events }) => events) };
}
