import type { ComponentChildren } from 'preact';
import type { Stream } from '../api/stream';
import { count } from '../lib/format';
import type { Numbered, Tail } from '../lib/tail';
import { Card } from './Card';
import { Badge } from './marks';
import { Empty, Failure } from './Notice';
import { Table, type Column } from './Table';

interface Props<Row> {
  label: string;
  tail: Tail<Row>;
  columns: Column<Numbered<Row>>[];
  empty: ComponentChildren;
}

/** The newest rows of a live feed, in a box that scrolls. */
export function TailBox<Row>({ tail: { rows, total, clear }, ...table }: Props<Row>) {
  if (!total) return <Empty>{table.empty}</Empty>;
  return (
    <>
      <div class="tail" tabIndex={0}>
        <Table {...table} rows={rows} rowKey={({ no }) => String(no)} />
      </div>
      <div class="pager">
        <span class="muted">
          {total > rows.length ? `The newest ${rows.length} of ${count(total)}` : 'Newest first'}
        </span>
        <button class="small" onClick={clear}>
          Clear
        </button>
      </div>
    </>
  );
}

/** A stream of events with the button that starts it. `empty` says what the stream will show. */
export function StreamCard<Row>({ stream: { phase, error, toggle }, ...box }: Props<Row> & { stream: Stream }) {
  const aside = (
    <>
      {phase === 'live' && <Badge tone="good">Live</Badge>}
      <button class="small" onClick={toggle}>
        {phase === 'stopped' ? 'Start' : 'Stop'}
      </button>
    </>
  );
  return (
    <Card title={box.label} aside={aside}>
      <Failure error={error} />
      <TailBox {...box} empty={phase === 'stopped' ? box.empty : 'Waiting for events…'} />
    </Card>
  );
}
