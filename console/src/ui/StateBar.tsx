import { capitalised, count, percent } from '../lib/format';
import { amount, MARKS, REPORTS, STATES, type Counts, type Outcome } from '../lib/states';

export function StateBar({ counts, large }: { counts: Counts & { audienceUnknown?: boolean }; large?: boolean }) {
  const total = STATES.reduce((sum, state) => sum + amount(counts, state), 0);
  const words =
    STATES.filter((state) => amount(counts, state))
      .map((state) => `${count(amount(counts, state))} ${state}`)
      .join(', ') || (counts.audienceUnknown ? 'audience unknown' : 'no terminals');
  return (
    <div class={large ? 'states large' : 'states'} role="img" aria-label={words} title={words}>
      {STATES.map((state) => (
        <span
          key={state}
          class={state}
          hidden={!amount(counts, state)}
          style={{ flexGrow: (100 * amount(counts, state)) / (total || 1) }}
        />
      ))}
    </div>
  );
}

export const StateName = ({ state }: { state: string }) => <span class={`key ${state}`}>{capitalised(state)}</span>;

interface CountsProps {
  counts: Counts & { audience: string };
  openRate?: string;
  chosen?: Outcome;
  onChoose: (outcome: Outcome) => void;
}

/** The legend of a bar, and below it the counts that are no part of the bar. Each entry leads to its terminals. */
export function StateCounts({ counts, openRate, chosen, onChoose }: CountsProps) {
  function note(outcome: Outcome): string {
    if (outcome === 'opened' && openRate) return `${openRate} open rate`;
    const share = percent(amount(counts, outcome), counts.audience);
    return STATES.some((state) => state === outcome) ? share : `${share} of all`;
  }
  const entry = (outcome: Outcome) => (
    <button
      key={outcome}
      class={amount(counts, outcome) ? undefined : 'none'}
      aria-pressed={outcome === chosen}
      onClick={() => onChoose(outcome)}
    >
      <StateName state={outcome} /> <strong>{count(amount(counts, outcome))}</strong> <small>{note(outcome)}</small>
    </button>
  );
  const extras = [...REPORTS, ...MARKS].filter((extra) => amount(counts, extra));
  return (
    <>
      <div class="state-counts">{STATES.map(entry)}</div>
      {extras.length > 0 && (
        <>
          <small class="divider">Of the same terminals, in any state</small>
          <div class="state-counts">{extras.map(entry)}</div>
        </>
      )}
    </>
  );
}
