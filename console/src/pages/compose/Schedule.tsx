import { IF_PAST } from '../../lib/plan';
import { Card } from '../../ui/Card';
import { Check, Field, Segments, Select } from '../../ui/Field';
import { IconButton } from '../../ui/Icon';
import { bindings, hasPlan, isLate, mustBeLate, type Edit, type StageDraft } from './draft';

const STARTS = [
  ['now', 'Now'],
  ['at', 'At a time'],
  ['local', 'At local time'],
] as const;
const PACES = [
  ['once', 'At once'],
  ['rate', 'By rate'],
  ['over', 'Spread'],
  ['stages', 'In stages'],
] as const;

const BROWSER_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

export function Schedule({ draft, edit }: Edit) {
  const { field } = bindings({ draft, edit });
  const isLocal = draft.start === 'local';
  const hasSeconds = draft.at.split(':').length > 2;
  return (
    <Card title="Schedule">
      <div class="fields">
        <div class="field">
          <span>Start</span>
          <Segments label="Start" options={STARTS} {...field('start')} />
        </div>
        <div class="field">
          <span>Pace</span>
          <Segments label="Pace" options={PACES} {...field('pace')} />
        </div>
      </div>
      {draft.start !== 'now' && (
        <div class="fields">
          <Field
            label="Date and time"
            type="datetime-local"
            required
            step={hasSeconds ? 1 : 60}
            hint={isLocal ? "In each terminal's time zone, or else the app's." : `In your time zone, ${BROWSER_ZONE}.`}
            {...field('at')}
          />
          {isLocal && <Select label="Where that time has passed" options={IF_PAST} {...field('ifPast')} />}
        </div>
      )}
      {draft.pace === 'rate' && (
        <Field label="Terminals per second" type="number" min={1} required {...field('perSecond')} />
      )}
      {draft.pace === 'over' && <Field label="Spread over" required {...field('over')} />}
      {draft.pace === 'stages' && <Stages draft={draft} edit={edit} />}
      {hasPlan(draft) && !draft.waitForDevice && (
        <Check
          label="Late audience"
          hint="Selects the recipients when the push goes out. Otherwise they are fixed now."
          checked={isLate(draft)}
          disabled={mustBeLate(draft)}
          onValue={(late) => edit({ late })}
        />
      )}
    </Card>
  );
}

function Stages({ draft: { stages, halt, countOffline }, edit }: Edit) {
  const bind = (index: number, field: keyof StageDraft) => ({
    required: true,
    value: stages[index]![field],
    onValue: (value: string) => edit({ stages: stages.with(index, { ...stages[index]!, [field]: value }) }),
  });

  function add() {
    const last = stages.at(-1)!;
    const upto = Number(last.upto) || 5;
    edit({ stages: [...stages, { ...last, upto: String(Math.min(5 * upto, Math.floor(50 + upto / 2))) }] });
  }

  return (
    <div class="inset">
      {stages.map((_, index) => (
        <div key={index} class="stage" role="group" aria-label={`Stage ${index + 1}`}>
          <Field label="Up to %" {...bind(index, 'upto')} />
          <Field label="Then wait" {...bind(index, 'wait')} />
          <Field label="Required % delivered" {...bind(index, 'deliveredMin')} />
          {stages.length > 1 && (
            <IconButton
              icon="close"
              label={`Remove stage ${index + 1}`}
              onClick={() => edit({ stages: stages.toSpliced(index, 1) })}
            />
          )}
        </div>
      ))}
      <div class="row">
        <button type="button" class="small" onClick={add}>
          Add a stage
        </button>
        <span class="muted">The remaining terminals follow after the last stage.</span>
      </div>
      <Check
        label="Recall the push if a stage misses its delivery rate"
        hint="Otherwise the push is held."
        checked={halt}
        onValue={(halt) => edit({ halt })}
      />
      <Check
        label="Count offline terminals in the delivery rate"
        checked={countOffline}
        onValue={(countOffline) => edit({ countOffline })}
      />
    </div>
  );
}
