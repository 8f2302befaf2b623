import { expect, test } from 'vitest';
import { csvHeadings, csvRows, csvTime, neutralised, type CsvColumn } from './csv';

test('formulas and ids that look like numbers stay text', () => {
  for (const text of ['=1+1', '+49', '-a', '@a', '\ta', '\ra', ' \u00a0=1', '＝1', '"=1', "'a"])
    expect(neutralised(text)).toBe(`'${text}`);
  for (const text of ['007', '1.10', '12E4', '89490200001234567890']) expect(neutralised(text)).toBe(`'${text}`);
  for (const text of ['', '0', '490154203237518', 'tv-1', 'a=b', 'a@example.com', 't1', '3f2a-1', 'nan', '电视'])
    expect(neutralised(text)).toBe(text);
});

test('a formula stays text where semicolons separate cells', () =>
  expect(neutralised('a;=1; +2\n@b;c')).toBe("a;'=1;' +2\n'@b;c"));

test('cells are flattened, escaped and quoted', () => {
  const row = { id: '5" tv\u202e', openRate: 0.25, tags: { k: 'v', a: 'b' }, none: undefined };
  const columns: CsvColumn<typeof row>[] = ['id', 'openRate', 'tags', 'none', ['at', () => csvTime('1500')]];
  expect(csvHeadings(columns)).toBe('\ufeffid,open_rate,tags,none,at\r\n');
  expect(csvRows(columns, [row])).toBe('"5"" tv\\u202e",0.25,"a=b, k=v",,1970-01-01T00:00:01Z\r\n');
});

test('ids that look like dates or formatted numbers stay text, unlike real values', () => {
  for (const text of ['1-2', '1,000', '1/2', '12:30', '5%', '$5', '(1)', 'SEPT2', '1-mar', '9 PM', '1月2日', 'true'])
    expect(neutralised(text)).toBe(`'${text}`);
  expect(csvRows(['day', 'online'], [{ day: new Date(1), online: true }])).toBe('1970-01-01,true\r\n');
});
