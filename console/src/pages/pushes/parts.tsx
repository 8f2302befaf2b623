import type { Status } from '../../api/types';
import { readWakes } from '../../api/wakes';
import type { Values } from '../../lib/form';
import { startInWords } from '../../lib/plan';
import { usePoll } from '../../lib/poll';
import { recallInWords } from '../../lib/recall';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { phaseOf } from '../../lib/states';
import { visible } from '../../lib/text';
import { WAKE_CHOICES_LEVEL } from '../../lib/wakes';
import { Check } from '../../ui/Field';
import { Badge, Chip, Time } from '../../ui/marks';

export function Phase({ status }: { status: Status }) {
  const { word, tone } = phaseOf(status);
  return <Badge tone={tone}>{word}</Badge>;
}

export const Labels = ({ labels }: { labels: Status['labels'] }) => (
  <>
    {Object.entries(labels)
      .sort()
      .map(([name, value]) => (
        <Chip key={name} name={name} value={value} to={href(['campaigns', `${name}=${value}`])} />
      ))}
  </>
);

export function RecallEffect({ delivered }: { delivered: string }) {
  const { app, caller } = useSession();
  const services = usePoll((signal) => readWakes(app, signal), [], 0).data?.services ?? [];
  const canWake = caller.level >= WAKE_CHOICES_LEVEL && services.some(({ service }) => /^(fcm|apns)$/.test(service));
  return (
    <>
      <p class="muted">
        {recallInWords(delivered, caller.level)} Messages already written to a connection may still arrive. A recall
        cannot be undone.
      </p>
      {canWake && (
        <Check
          label="Also wake sleeping phones"
          name="wake"
          hint="A silent wake through FCM and APNs lets them remove it sooner."
        />
      )}
    </>
  );
}

/** The choice that was made in `RecallEffect`, for the request. */
export const recallWake = (values: Values) => (values.text('wake') ? { wake: true } : {});

export const senderOf = ({ sender, fromTerminal }: Status): string =>
  fromTerminal ? 'a terminal or bridge' : visible(sender);

export const audienceOf = ({ to, toCut }: Status): string => (toCut ? `${to}…` : to);

/** When a push goes or went out, and who sent it. */
export const Sent = ({ status }: { status: Status }) => (
  <span class="when-and-who">
    {startInWords(status.plan) || <Time ms={status.acceptedAtMs} />}{' '}
    {senderOf(status) && <small>by {senderOf(status)}</small>}
  </span>
);
