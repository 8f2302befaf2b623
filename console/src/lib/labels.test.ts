import { expect, test } from 'vitest';
import { formatLabels, parseLabels } from './labels';

test('parts are trimmed', () => expect(parseLabels(' a = b c , d=e=f,')).toEqual({ a: 'b c', d: 'e=f' }));

test('no label is lost silently', () => {
  for (const text of ['a=1, a =2', 'a= ', '=b', 'a']) expect(() => parseLabels(text)).toThrow(/^Labels/);
});

test('any label survives the way into a reminder', () => {
  const labels = { 'a,b': ' c, d="e" \\', f: 'g' };
  expect(parseLabels(formatLabels(labels))).toEqual(labels);
});
