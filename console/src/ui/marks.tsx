import type { ComponentChildren } from 'preact';
import { dateTime, relative, type Numeric } from '../lib/format';
import { href } from '../lib/router';
import type { Tone } from '../lib/states';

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
    {id}
  </a>
);

export const Chip = ({ to, name, value }: { to?: string; name: string; value: string }) => (
  <a class="chip" href={to}>
    <span>{name}=</span>
    {value}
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
