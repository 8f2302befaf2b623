import type { ComponentChildren } from 'preact';
import { capitalised } from '../lib/format';
import type { Polled } from '../lib/poll';
import type { Tone } from '../lib/states';

export const Notice = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => (
  <div class={`notice ${tone}`}>{children}</div>
);

export const Empty = ({ children }: { children: ComponentChildren }) => <p class="empty">{children}</p>;

/** Words of the server, which sets commands in backticks. */
export const Words = ({ text }: { text: string }) => (
  <>
    {capitalised(text)
      .split('`')
      .map((part, index) => (index % 2 ? <code>{part}</code> : part))}
  </>
);

export function Failure({ error, stale }: { error?: Error; stale?: boolean }) {
  if (!error) return null;
  return (
    <div class="notice bad" role="alert">
      {stale && <strong>Not up to date. </strong>}
      <Words text={error.message} />
    </div>
  );
}

/** The last answer of a poll, below its failure if there is one. */
export function Loaded<T>({ from, children }: { from: Polled<T>; children: (data: T) => ComponentChildren }) {
  return (
    <>
      <Failure error={from.error} stale={from.data !== undefined} />
      {from.data !== undefined ? children(from.data) : !from.error && <p class="empty loading">Loading…</p>}
    </>
  );
}
