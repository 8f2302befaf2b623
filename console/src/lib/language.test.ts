import { expect, test } from 'vitest';
import { languageName, parseLanguage } from './language';

test('common spellings of a language tag are accepted', () => {
  expect([' PT_br', 'zh-hant-tw', 'es-419', 'tl'].map(parseLanguage)).toEqual(['pt-BR', 'zh-Hant-TW', 'es-419', 'tl']);
  for (const text of ['', 'Spanish', 'es,fr']) expect(() => parseLanguage(text)).toThrow(/pt-BR/);
});

test('a tag that the browser rejects is its own name', () =>
  expect(['es', 'es-a', ''].map(languageName)).toEqual(['Spanish', 'es-a', 'Default']));
