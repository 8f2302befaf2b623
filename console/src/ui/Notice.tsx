import type { ComponentChildren } from 'preact';
import { capitalised } from '../lib/format';
import type { Polled } from '../lib/poll';
import type { Tone } from '../lib/states';
import { visible } from '../lib/text';

export const Notice = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => (
  <div class={`notice ${tone}`}>{children}</div>
);

export const Empty = ({ children }: { children: ComponentChildren }) => <p class="empty">{children}</p>;

/** Words of the server, which may quote what users wrote. Further lines point to a mistake in it. */
export function Words({ text }: { text: string }) {
  const [first = '', ...further] = visible(text).split('\n');
  const sentence = /^[a-z]+[ ,:;]/.test(first) ? capitalised(first) : first;
  return (
    <>
      {sentence.split(/`([^`]+)`/).map((part, index) => (index % 2 ? <code key={index}>{part}</code> : part))}
      {further.length > 0 && <pre tabIndex={0}>{further.join('\n')}</pre>}
    </>
  );
}

export const Warnings = ({ texts }: { texts: string[] }) => (
  <>
    {texts.map((text) => (
      <Notice key={text} tone="warn">
        <Words text={text} />
      </Notice>
    ))}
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
