import { ENOUGH, WAKE_FORMS } from '../../lib/options';
import { Card } from '../../ui/Card';
import { Check, Field, Select } from '../../ui/Field';
import { bindings, type Edit } from './draft';

const QOS = [
  ['1', '1: at least once'],
  ['2', '2: exactly once'],
  ['0', '0: only if online'],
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
      <Check label="Wake sleeping devices" hint="Through Web Push, FCM or APNs." {...flag('wake')} />
      {draft.wake && (
        <div class="fields inset">
          <Select label="The wake contains" options={WAKE_FORMS} {...field('wakeForm')} />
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
      )}
      <Check
        label="Fall back"
        hint="Hands those not reached to the app's fallback webhook, for SMS or mail."
        {...flag('fallback')}
      />
      {draft.fallback && (
        <div class="fields inset">
          <Field label="Hand over after" required {...field('fallbackAfter')} />
          <Check label="Also those who have not opened the push" {...flag('unlessOpened')} />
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
