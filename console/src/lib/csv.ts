// CSV that is safe to open in a spreadsheet. Keep the rules in step with node/src/cli/output/csv.rs.

import type { Numeric } from './format';
import { visible } from './text';

/** A field of the row, whose heading is its name in snake case, or a heading and a function for the value. */
export type CsvColumn<Row> = (keyof Row & string) | readonly [heading: string, value: (row: Row) => unknown];

const FORMULA = /^(['\t\r]|[\p{White_Space}"]*[=+\-@＝＋－＠])/u;
const MONTHS = 'january february march april may june july august september october november december'.split(' ');
/** The other letters that a number, a date or a time may have, though not at its start. */
const MARKERS = ['e', 't', 'am', 'pm', '年', '月', '日'];
/** Spreadsheets round numbers with more than 15 digits. */
const EXACT_NUMBER = /^(0|[1-9]\d{0,14})$/;

const isMonth = (word: string): boolean => word.length >= 3 && MONTHS.some((month) => month.startsWith(word));

/** Separators in numbers and dates depend on the reader's locale, so only letters prove that something is text. */
function isConverted(text: string): boolean {
  const lower = text.trim().toLowerCase();
  if (lower === 'true' || lower === 'false') return true;
  if (EXACT_NUMBER.test(text) || !/\p{N}/u.test(text)) return false;
  const words: string[] = lower.match(/\p{Alphabetic}+/gu) ?? [];
  return words.every((word) => isMonth(word) || (!lower.startsWith(word) && MARKERS.includes(word)));
}

/** Puts an apostrophe before whatever a spreadsheet would evaluate or convert. */
export function neutralised(text: string): string {
  // Where semicolons separate cells, spreadsheets overlook quotes, so a cell may begin in the middle of the text.
  return text
    .split(/(?<=[;\n])/)
    .map((part) => (FORMULA.test(part) || isConverted(part.replace(/[;\n]$/, '')) ? `'${part}` : part))
    .join('');
}

function flattened(value: unknown): string {
  if (Array.isArray(value)) return value.map(flattened).join(', ');
  if (value && typeof value === 'object')
    return Object.entries(value)
      .map(([name, member]) => `${name}=${flattened(member)}`)
      .sort()
      .join(', ');
  return String(value ?? '');
}

/** A `Date` stands for its day in UTC. */
function cell(value: unknown): string {
  if (typeof value === 'number' || typeof value === 'boolean') return String(value);
  if (value instanceof Date) return csvTime(value.getTime()).slice(0, 10);
  const text = visible(neutralised(flattened(value)));
  return /[,;"\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

const line = (values: unknown[]): string => `${values.map(cell).join(',')}\r\n`;

export const snakeCase = (name: string): string => name.replace(/[A-Z]/g, '_$&').toLowerCase();

/** Begins with a byte order mark, without which Excel does not read UTF-8. */
export const csvHeadings = <Row>(columns: CsvColumn<Row>[]): string =>
  `\ufeff${line(columns.map((column) => (typeof column === 'string' ? snakeCase(column) : column[0])))}`;

export const csvRows = <Row>(columns: CsvColumn<Row>[], rows: Row[]): string =>
  rows
    .map((row) => line(columns.map((column) => (typeof column === 'string' ? row[column] : column[1](row)))))
    .join('');

/** A time in UTC, or nothing for 0. */
export const csvTime = (ms: Numeric = 0): string =>
  Number(ms) > 0 ? new Date(Number(ms)).toISOString().replace(/\.\d+/, '') : '';
