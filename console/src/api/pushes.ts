import { answer, api } from './client';
import { keyed } from './keyed';
import { unlessZero } from './pages';
import type { paths } from './schema';
import type { DryRunRequest, ListedPush } from './types';

export type PushFilter = NonNullable<paths['/v1/pushes:page']['get']['parameters']['query']>;

const CALLS_MAX = 5;

/** One call looks at a bounded number of pushes, so a rare match takes a few to fill a page. */
export async function findPushes(filter: PushFilter, limit: number, signal: AbortSignal) {
  const pushes: ListedPush[] = [];
  let before = filter.before;
  for (let calls = 1; ; calls++) {
    const query = { ...filter, before, limit: limit - pushes.length };
    const page = await answer(api.GET('/v1/pushes:page', { params: { query }, signal }));
    pushes.push(...page.pushes);
    if (page.next === '0' || pushes.length >= limit || calls === CALLS_MAX)
      return { ...page, pushes, next: unlessZero(page.next) };
    before = page.next;
  }
}

/** Whom a push would be for now: how many, and `sample` of them by name. */
export const dryRun = (body: DryRunRequest, signal?: AbortSignal) =>
  answer(api.POST('/v1/pushes:dryRun', { body, signal }));

/** Each sender remembers the key of its last request, until that is answered. */
export const createSender = () => keyed((body) => answer(api.POST('/v1/pushes', { body })));
