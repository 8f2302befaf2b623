import { ENOUGH, proofOf } from '../../lib/options';
import { Card } from '../../ui/Card';
import { Check, Field, Select } from '../../ui/Field';
import { bindings, type Edit } from './draft';

const QOS = [
  ['1', '1: at least once'],
  ['2', '2: exactly once'],
  ['0', '0: only if online'],
] as const;

const PROOFS = [
  ['reached', 'Delivered'],
  ['displayed', 'Displayed'],
  ['opened', 'Opened'],
] as const;

export function Delivery({ draft, edit }: Edit) {
  const { field, flag } = bindings({ draft, edit });
  return (
    <Card title="Delivery">
      <div class="fields">
        <Field
          label="Time to live"
          placeholder="Default"
          hint="For example 2h. With 0s, only connected terminals receive the push."
          {...field('ttl')}
        />
        <Select
          label="Devices of a user"
          options={ENOUGH}
          hint="If one is enough, the push is withdrawn from the others."
          {...field('enough')}
        />
        <Select label="QoS" options={QOS} {...field('qos')} />
        <Field
          label="Collapse key"
          hint="Replaces unsent pushes with the same key that were due earlier."
          {...field('collapseKey')}
        />
      </div>
      <Check
        label="Fall back"
        hint="Hands those not reached to the app's fallback webhook, for SMS or mail."
        {...flag('fallback')}
      />
      {draft.fallback && (
        <div class="fields inset">
          <Field label="Hand over after" required {...field('fallbackAfter')} />
          <Select
            label="Unless the push was"
            options={PROOFS}
            value={proofOf(draft)}
            onValue={(proof) => edit({ unlessDisplayed: proof === 'displayed', unlessOpened: proof === 'opened' })}
          />
          <Check label="Also native addresses" hint="Their apps never confirm a push." {...flag('includeNative')} />
        </div>
      )}
      <Check label="Urgent" hint="Ignores quiet hours, and overtakes other pushes." {...flag('urgent')} />
      <Check
        label="Wait for a device"
        hint="For one alias: if the user has no device, their next one gets the push."
        {...flag('waitForDevice')}
      />
      <Check label="Ignore opt-outs" hint="Only for messages that people must get." {...flag('ignoreOptOut')} />
    </Card>
  );
}
