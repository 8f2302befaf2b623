import { useEffect, useRef, useState } from 'preact/hooks';
import { allPages, type ReadPage } from '../api/pages';
import { csvHeadings, csvRows, type CsvColumn } from '../lib/csv';
import { download } from '../lib/download';
import { count, plural } from '../lib/format';
import { useTask } from '../lib/hooks';
import { useSession } from '../lib/session';
import { Icon } from './Icon';
import { Failure } from './Notice';
import { toast } from './Toast';

/** About as many as a spreadsheet holds. */
const ROWS_MAX = 1_000_000;

interface Props<Row> {
  /** What the rows are, in the plural. It also names the file. */
  name: string;
  columns: CsvColumn<Row>[];
  /** All rows, or how to read them. */
  from: Row[] | ReadPage<Row>;
  look?: 'small';
}

/** A button that saves all pages of a list as CSV. It never saves a part, which would look complete. */
export function Export<Row>({ name, columns, from, look }: Props<Row>) {
  const { app } = useSession();
  const running = useRef<AbortController | null>(null);
  const [progress, setProgress] = useState<number>();
  const task = useTask();
  useEffect(() => () => running.current?.abort(), []);

  async function save(signal: AbortSignal): Promise<void> {
    const parts = [new Blob([csvHeadings(columns)])];
    let total = 0;
    for await (const rows of Array.isArray(from) ? [from] : allPages(from, signal)) {
      total += rows.length;
      if (total > ROWS_MAX)
        throw new Error(`the list has over ${count(ROWS_MAX)} rows. Narrow it, or use \`--csv\` on the command line.`);
      parts.push(new Blob([csvRows(columns, rows)]));
      setProgress(total);
    }
    download(`${app}-${name.replaceAll(' ', '-')}.csv`, new Blob(parts, { type: 'text/csv' }));
    toast(`Exported ${plural(total, 'row')}.`);
  }

  async function start(): Promise<void> {
    const { signal } = (running.current = new AbortController());
    setProgress(0);
    await save(signal).catch((error: Error) => {
      if (!signal.aborted) throw new Error(`Nothing was exported: ${error.message}`);
    });
  }

  return (
    <>
      <button
        type="button"
        class={look}
        aria-label={task.busy ? undefined : `Export CSV of ${name}`}
        onClick={() => (task.busy ? running.current?.abort() : task.run(start))}
      >
        <Icon name={task.busy ? 'close' : 'download'} />
        {task.busy ? `Stop export (${plural(progress ?? 0, 'row')})` : 'Export CSV'}
      </button>
      <Failure error={task.error} />
    </>
  );
}
