import type { Status } from '../../api/types';
import { startInWords } from '../../lib/plan';
import { recallInWords } from '../../lib/recall';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { phaseOf } from '../../lib/states';
import { visible } from '../../lib/text';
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
  const { caller } = useSession();
  return (
    <p class="muted">
      {recallInWords(delivered, caller.level)} Messages already written to a connection may still arrive. A recall
      cannot be undone.
    </p>
  );
}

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
