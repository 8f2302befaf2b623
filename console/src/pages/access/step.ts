import type { LoginStep } from '../../api/types';
import { toBase64, utf8 } from '../../lib/bytes';
import { linesOf, pairsOf, type Values } from '../../lib/form';

export const METHODS = { passwd: 'Password', jwt: 'JWT', hook: 'HTTP hook', certificate: 'Certificate' };

export type Method = keyof typeof METHODS;

export const methodOf = (step: LoginStep): Method =>
  (Object.keys(METHODS) as Method[]).find((method) => step[method]) ?? 'passwd';

function methodFrom({ text, exact }: Values): LoginStep {
  const allowHttp = !!text('allowHttp');
  const number = (name: string) => (text(name) ? Number(text(name)) : undefined);
  switch (text('method') as Method) {
    case 'passwd':
      return { passwd: { byClientId: !!text('byClientId') } };
    case 'certificate':
      return { certificate: {} };
    case 'jwt':
      return {
        jwt: {
          jwksUrl: text('url'),
          publicKeys: exact('publicKeys'),
          secret: toBase64(utf8(exact('secret'))),
          issuer: text('issuer'),
          audiences: linesOf(text('audiences')),
          allowHttp,
        },
      };
    case 'hook':
      return {
        hook: {
          url: text('url'),
          headers: pairsOf(text('headers'), ':', 'Headers'),
          timeoutMs: number('timeoutMs'),
          callsMax: number('callsMax'),
          cacheMs: number('cacheMs'),
          allowHttp,
        },
      };
  }
}

/** The step that a form describes. `old` is the step that it replaces. */
export function stepFrom(values: Values, old?: LoginStep): LoginStep {
  const { text, exact, all } = values;
  return {
    name: old?.name ?? text('name'),
    app: text('appClaim') ? '' : text('app'),
    appClaim: text('appClaim'),
    listeners: all('listeners'),
    clientIdPrefix: exact('clientIdPrefix'),
    userPrefix: exact('userPrefix'),
    trust: exact('trust'),
    terminal: text('terminal'),
    // An absent claim means the method's default, and an empty one means none.
    userClaim: text('userClaim') || (old?.userClaim === undefined ? undefined : ''),
    require: pairsOf(text('require'), '=', 'Required claims'),
    shareIds: text('shareIds'),
    register: !!text('register'),
    relabel: !!text('relabel'),
    alias: text('alias'),
    tags: pairsOf(text('tags'), '=', 'Tags'),
    ...methodFrom(values),
  };
}
