import { useEffect, useRef, useState } from 'preact/hooks';
import { isPaused } from './poll';

const ROWS_MAX = 200;
const RENDER_EVERY_MS = 200;

export type Numbered<Row> = Row & { no: number };

export interface Tail<Row> {
  /** The newest rows, newest first. */
  rows: Numbered<Row>[];
  total: number;
  add: (row: Row) => void;
  clear: () => void;
}

/** Keeps the end of a live feed. Neither memory nor the number of renders grows with the feed's rate. */
export function useTail<Row>(): Tail<Row> {
  const received = useRef<Numbered<Row>[]>([]);
  const [rows, setRows] = useState(received.current);
  useEffect(() => {
    const timer = setInterval(() => isPaused.get() || setRows(received.current), RENDER_EVERY_MS);
    return () => clearInterval(timer);
  }, []);

  return {
    rows,
    total: rows[0]?.no ?? 0,
    add(row) {
      const no = (received.current[0]?.no ?? 0) + 1;
      received.current = [{ ...row, no }, ...received.current.slice(0, ROWS_MAX - 1)];
    },
    clear: () => setRows((received.current = [])),
  };
}
