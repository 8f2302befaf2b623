import type { ComponentChildren } from 'preact';
import { dateTime, relative, type Numeric } from '../lib/format';
import { href } from '../lib/router';
import type { Tone } from '../lib/states';
import { visible } from '../lib/text';

export const Badge = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => (
  <span class={`badge ${tone}`}>{children}</span>
);

export const Time = ({ ms }: { ms: Numeric }) => (
  <time dateTime={new Date(Number(ms)).toISOString()} title={dateTime(ms)}>
    {relative(Number(ms))}
  </time>
);

export const TerminalLink = ({ id }: { id: string }) => (
  <a class="id" href={href(['terminals', id])}>
    {visible(id)}
  </a>
);

export const UserLink = ({ alias }: { alias: string }) => (
  <a class="id" href={href(['users', alias])}>
    {visible(alias)}
  </a>
);

/** A topic, key or expression, in which every character matters. */
export const Literal = ({ text }: { text: string }) => <span class="mono">{visible(text)}</span>;

export const Chip = ({ to, name, value }: { to?: string; name: string; value: string }) => (
  <a class="chip" href={to}>
    <span>{visible(name)}=</span>
    {visible(value)}
  </a>
);

interface MeterProps {
  label: string;
  value: number;
  max: number;
  tone?: Tone;
}

export function Meter({ label, value, max, tone = 'busy' }: MeterProps) {
  const share = max ? Math.max(0, Math.min(100, (100 * value) / max)) : 100;
  return (
    <div class={`meter ${tone}`} role="meter" aria-label={label} aria-valuenow={Math.round(share)}>
      <span style={{ width: `${share}%` }} />
    </div>
  );
}

export const Literals = ({ texts }: { texts: string[] }) => (
  <div class="lines">
    {texts.map((text) => (
      <Literal key={text} text={text} />
    ))}
    {!texts.length && <span class="muted">None</span>}
  </div>
);
