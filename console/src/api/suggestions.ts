import { ADDRESSES, OPERATORS, pair, quote, TERMS, type Context, type Suggestion } from '../lib/audience';
import { plural } from '../lib/format';
import { answer, api } from './client';
import { savedAudiences, tagNames, usersByPrefix } from './names';
import { terminalsByPrefix } from './terminals';

export async function suggest(app: string, context: Context, signal: AbortSignal): Promise<Suggestion[]> {
  const { prefix } = context;
  const fitting = (all: Suggestion[]) => all.filter(({ insert }) => insert.startsWith(prefix));
  const tags = (key?: string) => tagNames({ app, key, prefix }, signal);

  switch (context.kind) {
    case 'term':
      return fitting(TERMS);
    case 'operator':
      return fitting(OPERATORS);
    case 'address':
      return fitting(ADDRESSES);
    case 'tagKey':
      return (await tags()).map((key) => ({ insert: `${quote(key)}=` }));
    case 'has':
      return (await tags()).map((key) => ({ insert: `${quote(key)} ` }));
    case 'tagValue':
      return (await tags(context.key)).map((value) => ({ insert: `${quote(value)} ` }));
    case 'terminal': {
      const { terminals } = await terminalsByPrefix(prefix, { app, limit: 20 }, signal);
      return terminals.map(({ id, alias }) => ({ insert: `${quote(id)} `, hint: alias }));
    }
    case 'alias': {
      const aliases = await usersByPrefix(app, prefix, signal);
      return aliases.map(({ alias, devices }) => ({ insert: `${quote(alias)} `, hint: plural(devices, 'device') }));
    }
    case 'saved': {
      const audiences = await savedAudiences(app, signal);
      return fitting(audiences.map(({ name, expression }) => ({ insert: `${name} `, hint: expression })));
    }
    case 'push': {
      const { pushes } = await answer(api.GET('/v1/pushes:page', { params: { query: { app, limit: 20 } }, signal }));
      const labels = new Set(
        pushes.flatMap(({ status }) => Object.entries(status.labels).map((label) => pair(...label))),
      );
      return fitting([
        ...[...labels].map((label) => ({ insert: `${label} `, hint: 'campaign' })),
        ...pushes.map(({ status, preview }) => ({ insert: `${status.push} `, hint: preview || status.topic })),
      ]);
    }
    case 'nothing':
      return [];
  }
}
