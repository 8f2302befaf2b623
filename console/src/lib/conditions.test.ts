import { expect, test } from 'vitest';
import { conditionsOf, expressionOf, newCondition, type Condition, type Subject } from './conditions';

const condition = (subject: Subject, changes: Partial<Condition> = {}): Condition => ({
  ...newCondition(subject),
  ...changes,
});
const written = (...list: Condition[]): string => expressionOf({ join: 'and', list });

test.each<[Condition, string]>([
  [condition('tag', { key: 'city', values: ['San José', 'Oslo'] }), 'tag:city="San José",Oslo'],
  [condition('tag', { key: 'a<', values: ['x") or all or ("\\'] }), String.raw`tag:"a<"="x\") or all or (\"\\"`],
  [condition('tag', { key: 'VALUE', values: ['$&KEY'] }), 'tag:VALUE=$&KEY'],
  [condition('tag', { key: 'to', values: ['a,b'] }), 'tag:to="a,b"'],
  [condition('tag', { test: 'is at least', key: 'fw', values: ['2.3'] }), 'tag:fw>=2.3'],
  [condition('tag', { test: 'is not set', key: 'first name' }), 'not has:"first name"'],
  [condition('seen', { test: 'not within', values: ['30'] }), 'not seen:30d'],
  [condition('campaign', { test: 'opened', values: ['new year'] }), 'opened:campaign="new year"'],
  [condition('presence', { test: 'is offline' }), 'offline'],
])('%j is written and read as %s', (condition, text) => {
  expect(written(condition)).toBe(text);
  expect(conditionsOf(text).list).toEqual([condition]);
});

test('unfinished conditions and values are left out', () =>
  expect(written(condition('tag', { key: 'plan' }), condition('language', { values: [' es ', ''] }))).toBe(
    'language:es',
  ));

test('a comparison takes only the first value', () =>
  expect(written(condition('tag', { test: 'is below', key: 'fw', values: ['2', '3'] }))).toBe('tag:fw<2'));

test('an expression keeps its meaning beside other conditions', () =>
  expect(written(condition('expression', { values: ['online or has:a'] }), condition('all'))).toBe(
    '(online or has:a) and all',
  ));

test.each([
  ['has:a and has:b or online', ['expression', 'presence']],
  ['(has:a or has:b) and not users(opened:7) and tag:x="a and b"', ['expression', 'expression', 'tag']],
  ['tag:a="" and tag:b=" c" and user:ada', ['expression', 'expression', 'expression']],
  ['', []],
])('%s survives as %j', (text, subjects) => {
  const conditions = conditionsOf(text);
  expect(conditions.list.map(({ subject }) => subject)).toEqual(subjects);
  expect(expressionOf(conditions)).toBe(text);
});

test('a bare tag is a condition', () => expect(expressionOf(conditionsOf('plan=plus'))).toBe('tag:plan=plus'));
