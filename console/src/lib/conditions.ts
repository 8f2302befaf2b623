// Converts between an audience expression and a list of conditions.

import { quote, TOKEN, unquote, withBareTags } from './audience';

/** Each subject's tests, with the term that they produce. `VALUES` is a list of alternatives. */
export const TESTS = {
  tag: {
    is: 'tag:KEY=VALUES',
    'is not': 'not tag:KEY=VALUES',
    'is at least': 'tag:KEY>=VALUE',
    'is above': 'tag:KEY>VALUE',
    'is at most': 'tag:KEY<=VALUE',
    'is below': 'tag:KEY<VALUE',
    'is set': 'has:KEY',
    'is not set': 'not has:KEY',
  },
  language: { is: 'language:VALUES', 'is not': 'not language:VALUES' },
  zone: { is: 'zone:VALUES', 'is not': 'not zone:VALUES' },
  user: { is: 'alias:VALUES', 'is not': 'not alias:VALUES' },
  address: { is: 'address:VALUES', 'is not': 'not address:VALUES' },
  seen: { within: 'seen:VALUEd', 'not within': 'not seen:VALUEd' },
  campaign: {
    received: 'delivered:campaign=VALUE',
    'not received': 'not delivered:campaign=VALUE',
    opened: 'opened:campaign=VALUE',
    'not opened': 'not opened:campaign=VALUE',
  },
  saved: { is: 'saved:VALUE', 'is not': 'not saved:VALUE' },
  presence: { 'is online': 'online', 'is offline': 'offline' },
  all: { '': 'all' },
  expression: { '': 'TEXT' },
} satisfies Record<string, Record<string, string>>;

export type Subject = keyof typeof TESTS;

export interface Condition {
  subject: Subject;
  test: string;
  key: string;
  /** Never empty. */
  values: string[];
}

export interface Conditions {
  join: 'and' | 'or';
  list: Condition[];
}

export const newCondition = (subject: Subject): Condition => ({
  subject,
  test: Object.keys(TESTS[subject])[0]!,
  key: '',
  values: [''],
});

const formOf = ({ subject, test }: Condition): string => (TESTS[subject] as Record<string, string>)[test]!;

/** The inputs that a condition needs. */
export function inputsOf(condition: Condition): { hasKey: boolean; isList: boolean; values: string[] } {
  const form = formOf(condition);
  const isList = form.includes('VALUES');
  const count = isList ? Infinity : /VALUE|TEXT/.test(form) ? 1 : 0;
  return { hasKey: form.includes('KEY'), isList, values: condition.values.slice(0, count) };
}

/** Splits at the operators outside parentheses and quotes. */
function split(text: string, operator: string): string[] {
  const parts: string[] = [];
  let [depth, from] = [0, 0];
  for (const { 0: word, index } of text.matchAll(TOKEN)) {
    if (word === '(') depth++;
    else if (word === ')') depth--;
    else if (word === operator && depth === 0) {
      parts.push(text.slice(from, index));
      from = index + word.length;
    }
  }
  return [...parts, text.slice(from)].map((part) => part.trim());
}

/** Returns undefined while an input is empty. */
function termOf(condition: Condition, join: string): string | undefined {
  const { hasKey, values: typed } = inputsOf(condition);
  const key = condition.key.trim();
  const values = typed.map((value) => value.trim()).filter(Boolean);
  if ((hasKey && !key) || (typed.length && !values.length)) return undefined;
  return formOf(condition).replace(/KEY|VALUES?|TEXT/g, (slot) => {
    if (slot === 'KEY') return quote(key);
    if (slot !== 'TEXT') return values.map(quote).join(',');
    return join === 'and' && split(values[0]!, 'or').length > 1 ? `(${values[0]})` : values[0]!;
  });
}

/** Leaves out the conditions that are not filled in yet. */
export const expressionOf = ({ join, list }: Conditions): string =>
  list.flatMap((condition) => termOf(condition, join) ?? []).join(` ${join} `);

const ITEM = String.raw`(?:"(?:\\.|[^"\\])*"|[^\s(),"\\=<>]+)`;

function patternOf(form: string): RegExp {
  const slots = { KEY: `(?<key>${ITEM})`, VALUES: `(?<values>${ITEM}(?:,${ITEM})*)`, VALUE: `(?<values>${ITEM})` };
  return new RegExp(`^${form.replace(/KEY|VALUES?/g, (slot) => slots[slot as keyof typeof slots])}$`);
}

/** A term that no test would write in exactly this way stays an expression, so its meaning cannot change. */
function conditionOf(term: string): Condition {
  for (const subject of Object.keys(TESTS) as Subject[])
    for (const [test, form] of Object.entries(TESTS[subject])) {
      const match = patternOf(form).exec(term);
      if (!match) continue;
      const { key = '', values = '' } = match.groups ?? {};
      const items = values.match(new RegExp(ITEM, 'g')) ?? [''];
      const condition = { subject, test, key: unquote(key), values: items.map(unquote) };
      if (termOf(condition, 'or') === term) return condition;
    }
  return { ...newCondition('expression'), values: [term] };
}

export function conditionsOf(expression: string): Conditions {
  const text = withBareTags(expression);
  const join = split(text, 'or').length > 1 ? 'or' : 'and';
  return { join, list: split(text, join).filter(Boolean).map(conditionOf) };
}
