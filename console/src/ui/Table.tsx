import type { ComponentChildren } from 'preact';
import { Empty } from './Notice';

export interface Column<Row> {
  head: string;
  cell: (row: Row) => ComponentChildren;
  /** Any of: `number`, `tight` (one line), `bar`, `wide` (not on phones), `roomy` (nor tablets), `actions`. */
  class?: string;
}

interface Props<Row> {
  label: string;
  rows: Row[];
  rowKey: (row: Row) => string;
  columns: (Column<Row> | false)[];
  empty: ComponentChildren;
}

export function Table<Row>({ label, rows, rowKey, columns, empty }: Props<Row>) {
  if (!rows.length) return <Empty>{empty}</Empty>;
  const shown = columns.filter((column) => column !== false);
  return (
    <div class="table">
      <table aria-label={label}>
        <thead>
          <tr>
            {shown.map((column) => (
              <th key={column.head} scope="col" class={column.class}>
                <span>{column.head}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {shown.map((column) => (
                <td key={column.head} class={column.class}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
