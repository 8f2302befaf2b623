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
  chosen?: Outcome;
  onChoose: (outcome: Outcome) => void;
}

/** The legend of a bar; each entry leads to those who are in its state. */
export function StateCounts({ counts, chosen, onChoose }: CountsProps) {
  return (
    <div class="state-counts">
      {[...STATES, ...[...REPORTS, ...MARKS].filter((extra) => amount(counts, extra))].map((outcome) => (
        <button
          key={outcome}
          class={amount(counts, outcome) ? undefined : 'none'}
          aria-pressed={outcome === chosen}
          onClick={() => onChoose(outcome)}
        >
          <StateName state={outcome} /> <strong>{count(amount(counts, outcome))}</strong>{' '}
          <small>
            {REPORTS.some((report) => report === outcome)
              ? 'reported'
              : percent(amount(counts, outcome), counts.audience)}
          </small>
        </button>
      ))}
    </div>
  );
}
