import { answer, api } from './client';

export interface OptOut {
  kind: 'terminal' | 'alias';
  name: string;
  /** Empty for the general list. */
  category: string;
}

export async function listOptOuts(query: { app: string; category?: string; after?: string }, signal: AbortSignal) {
  const { ids, aliases, next, categories } = await answer(api.GET('/v1/optOuts', { params: { query }, signal }));
  const entry =
    (kind: OptOut['kind']) =>
    (name: string): OptOut => ({ kind, name, category: query.category ?? '' });
  return { rows: [...ids.map(entry('terminal')), ...aliases.map(entry('alias'))], next, categories };
}

/** Returns whether the list changed. */
export async function setOptOut(app: string, { kind, name, category }: OptOut, isOut: boolean): Promise<boolean> {
  const body = { app, category, ...(kind === 'alias' ? { aliases: [name] } : { ids: [name] }) };
  return (await answer(api.POST(isOut ? '/v1/optOuts' : '/v1/optOuts:remove', { body }))).changed !== '0';
}
