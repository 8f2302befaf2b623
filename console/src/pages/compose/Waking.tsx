import { overridesInWords, WAKE_FORMS } from '../../lib/options';
import { Check, Field, Select } from '../../ui/Field';
import { Notice } from '../../ui/Notice';
import { bindings, wakes, type Edit, type WakeSupport } from './draft';

export function Waking({ draft, edit, support }: Edit & { support?: WakeSupport }) {
  const { field } = bindings({ draft, edit });
  const isOn = support ? wakes(draft, support) : !!draft.wake;
  return (
    <>
      <Check
        label="Wake sleeping devices"
        hint={support?.hasService === false ? 'Needs a push service.' : 'Reaches locked phones and closed browsers.'}
        checked={isOn}
        onValue={(wake) => edit({ wake })}
      />
      {isOn && (
        <details class="more">
          <summary>Wake options</summary>
          <div class="stack">
            <div class="fields">
              <Select
                label="The wake contains"
                options={WAKE_FORMS}
                hint="Google and Apple can read what a native address gets."
                {...field('wakeForm')}
              />
              <Field
                label="Grace period"
                placeholder="5s"
                hint="How long a connected terminal has to acknowledge."
                {...field('wakeGrace')}
              />
              <Field
                label="Placeholder"
                placeholder="New notification"
                hint="Shown if the message cannot be decrypted or fetched."
                {...field('wakePlaceholder')}
              />
            </div>
          </div>
        </details>
      )}
      {isOn && draft.wakeOverrides && (
        <Notice tone="plain">
          Copied overrides: {overridesInWords(draft.wakeOverrides)}
          <button type="button" class="small" onClick={() => edit({ wakeOverrides: undefined })}>
            Remove the overrides
          </button>
        </Notice>
      )}
    </>
  );
}
