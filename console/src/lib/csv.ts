// CSV that is safe to open in a spreadsheet. Keep the rules in step with node/src/cli/output/csv.rs.

import type { Numeric } from './format';
import { visible } from './text';

/** A field of the row, whose heading is its name in snake case, or a heading and a function for the value. */
export type CsvColumn<Row> = (keyof Row & string) | readonly [heading: string, value: (row: Row) => unknown];

const FORMULA = /^(['\t\r]|[\p{White_Space}"]*[=+\-@＝＋－＠])/u;
const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;
/** Spreadsheets round numbers with more than 15 digits. */
const EXACT_NUMBER = /^(0|[1-9]\d{0,14})$/;

/** Puts an apostrophe before whatever a spreadsheet would evaluate or round. */
export function neutralised(text: string): string {
  if (NUMBER.test(text.trim()) && !EXACT_NUMBER.test(text)) return `'${text}`;
  // Where semicolons separate cells, spreadsheets overlook quotes, so a cell may begin in the middle of the text.
  return text
    .split(/(?<=[;\n])/)
    .map((part) => (FORMULA.test(part) ? `'${part}` : part))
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

function cell(value: unknown): string {
  const text = typeof value === 'number' ? String(value) : visible(neutralised(flattened(value)));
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
