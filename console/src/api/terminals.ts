import { justBefore } from '../lib/prefix';
import { answer, api, nullIf } from './client';

interface Page {
  app: string;
  after?: string;
  limit?: number;
}

/** A page of the terminals whose ids begin with `prefix`. */
export async function terminalsByPrefix(
  prefix: string,
  { app, after = justBefore(prefix), limit }: Page,
  signal: AbortSignal,
) {
  const page = await answer(api.GET('/v1/terminals:page', { params: { query: { app, after, limit } }, signal }));
  const terminals = page.terminals.filter(({ id }) => id.startsWith(prefix));
  return { terminals, next: terminals.length === page.terminals.length ? page.next : '' };
}

/** A page of an audience. One that names an unknown terminal is empty. */
export async function terminalsOf(expression: string, page: Page, signal: AbortSignal) {
  const call = api.GET('/v1/terminals:page', {
    params: { query: { ...page, 'audience.expression': expression } },
    signal,
  });
  return (await answer(call).catch(nullIf('TERMINAL_NOT_FOUND'))) ?? { terminals: [], next: '' };
}
