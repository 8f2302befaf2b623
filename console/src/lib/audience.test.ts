import { expect, test } from 'vitest';
import { complete, contextAt, quote, withBareTags } from './audience';

/** The caret is at the bar. */
const at = (marked: string) => contextAt(marked.replace('|', ''), marked.indexOf('|'));

test.each([
  ['|', { kind: 'term', prefix: '' }],
  ['onl|', { kind: 'term', prefix: 'onl' }],
  ['online |', { kind: 'operator', prefix: '' }],
  ['online a|', { kind: 'operator', prefix: 'a' }],
  ['online and not (|', { kind: 'term' }],
  ['(all)|', { kind: 'operator' }],
  ['tag:re|', { kind: 'tagKey', prefix: 're' }],
  ['tag:fw>=2|', { kind: 'tagValue', key: 'fw', prefix: '2' }],
  ['tag:"a=b"=|', { kind: 'tagValue', key: 'a=b', prefix: '' }],
  ['tag:city="San (J|', { kind: 'tagValue', key: 'city', prefix: 'San (J' }],
  ['tag:city="San José" |', { kind: 'operator' }],
  ['terminal:a,"b,c",t|', { kind: 'terminal', prefix: 't' }],
  ['opened:|', { kind: 'push' }],
  ['seen:3|', { kind: 'nothing' }],
])('%s', (marked, expected) => expect(at(marked)).toMatchObject(expected));

test.each([
  ['tag:r|', 'region=', 'tag:region=|'],
  ['tag:os=t|x and online', 'tv ', 'tag:os=tv |and online'],
  ['(all)|', 'or ', '(all) or |'],
  ['tag:city="San J|', '"San José" ', 'tag:city="San José" |'],
])('%s takes %s', (marked, insert, expected) => {
  const { text, caret } = complete(marked.replace('|', ''), at(marked), { insert });
  expect(`${text.slice(0, caret)}|${text.slice(caret)}`).toBe(expected);
});

test('only what needs quotes gets them', () => {
  expect(['a/b:c', '', 'a b', 'a"\\', 'a<'].map(quote)).toEqual(['a/b:c', '""', '"a b"', '"a\\"\\\\"', '"a<"']);
});

test('a bare tag gets its prefix, and nothing else does', () =>
  expect(withBareTags('model=phone and (fw<2 or tag:a="b c=d") and not opened:x=y')).toBe(
    'tag:model=phone and (tag:fw<2 or tag:a="b c=d") and not opened:x=y',
  ));
