import { createStore } from '../lib/store';
import { answer, api } from './client';
import { keyed } from './keyed';
import { unlessZero } from './pages';
import { ApiError } from './refusal';
import type { paths } from './schema';
import type { DryRunRequest, ListedPush, PushRequest } from './types';

export type PushFilter = NonNullable<paths['/v1/pushes:page']['get']['parameters']['query']>;

/** One call looks at a bounded number of pushes, so a rare match takes a few to fill a page. */
export async function findPushes(filter: PushFilter, limit: number, callsMax: number, signal: AbortSignal) {
  const pushes: ListedPush[] = [];
  let before = filter.before;
  for (let calls = 1; ; calls++) {
    const query = { ...filter, before, limit: limit - pushes.length };
    const page = await answer(api.GET('/v1/pushes:page', { params: { query }, signal }));
    pushes.push(...page.pushes);
    if (page.next === '0' || pushes.length >= limit || calls === callsMax)
      return { ...page, pushes, next: unlessZero(page.next) };
    before = page.next;
  }
}

/** Whom a push would be for now: how many, and `sample` of them by name. */
export const dryRun = (body: DryRunRequest, signal?: AbortSignal) =>
  answer(api.POST('/v1/pushes:dryRun', { body, signal }));

export const pushStatus = (app: string, push: string, signal?: AbortSignal) =>
  answer(api.GET('/v1/pushes/{push}', { params: { path: { push }, query: { app } }, signal }));

export const pushContent = (app: string, push: string, signal: AbortSignal) =>
  answer(api.GET('/v1/pushes/{push}/content', { params: { path: { push }, query: { app } }, signal }));

export const readFunnel = (query: paths['/v1/funnel']['get']['parameters']['query'], signal: AbortSignal) =>
  answer(api.GET('/v1/funnel', { params: { query }, signal }));

export class OutcomeUnknown extends Error {}

function reassure(error: unknown): never {
  if (error instanceof ApiError && error.reason !== 'OUTCOME_UNKNOWN' && ![0, 502, 504].includes(error.status))
    throw error;
  throw new OutcomeUnknown(
    'It is not known whether the push was accepted. Send it again unchanged from this tab; it will not be duplicated.',
  );
}

/** Only the response has a push's warnings, so they are kept for its page. */
export const lastSent = createStore({ push: '', warnings: [] as string[] });

export async function sendPush(request: PushRequest) {
  const sent = await keyed(request, (body) => answer(api.POST('/v1/pushes', { body })).catch(reassure));
  lastSent.set(sent);
  return sent;
}
