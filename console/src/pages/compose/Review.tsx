import { ApiError } from '../../api/client';
import { createSender } from '../../api/pushes';
import type { PushRequest } from '../../api/types';
import { bytes, count, dateTime, plural } from '../../lib/format';
import { Dialog } from '../../ui/Dialog';
import { Facts } from '../../ui/Facts';
import { Notice } from '../../ui/Notice';
import type { Draft } from './draft';

export interface Reviewed {
  draft: Draft;
  request: PushRequest;
  /** How many terminals it means. */
  audience: string;
}

const send = createSender();

function paceInWords({ pace, perSecond, over, stages, halt }: Draft): string {
  switch (pace) {
    case 'once':
      return 'All at once';
    case 'rate':
      return `${count(Number(perSecond))} a second`;
    case 'over':
      return `Spread over ${over}`;
    case 'stages':
      return `${stages.map(({ upto }) => `${upto}%`).join(', ')}, then everyone; ${halt ? 'recalled' : 'held'} if a stage falls short`;
  }
}

function reassure(error: unknown): never {
  if (error instanceof ApiError && ['NO_ANSWER', 'OUTCOME_UNKNOWN'].includes(error.reason)) {
    throw new Error('It is not known whether the push was accepted. Send it again unchanged: it goes out only once.');
  }
  throw error;
}

interface Props extends Reviewed {
  onSent: (push: string) => void;
  onClose: () => void;
}

export function Review({ draft, request, audience, onSent, onClose }: Props) {
  async function run() {
    const { push, audience } = await send(request).catch(reassure);
    onSent(push);
    return `Push ${push} is accepted for ${plural(audience, 'terminal')}.`;
  }

  const size = draft.format === 'file' ? draft.file!.size : new TextEncoder().encode(draft.text).length;
  const isLater = new Date(draft.at).getTime() > Date.now();
  return (
    <Dialog
      title={`Push to ${plural(audience, 'terminal')}?`}
      confirm={isLater ? 'Schedule' : 'Send'}
      run={run}
      onClose={onClose}
    >
      <Facts
        of={{
          App: request.app,
          Audience: <span class="mono">{draft.audience}</span>,
          Topic: <span class="mono">{draft.topic}</span>,
          Payload: [bytes(size), `QoS ${draft.qos}`, draft.urgent && 'urgent'].filter(Boolean).join(' · '),
          Labels: draft.labels,
          Begins: isLater ? dateTime(new Date(draft.at).getTime()) : 'Now',
          Pace: paceInWords(draft),
          'Time to live': draft.ttl || 'The default of the cluster',
          'Collapse key': draft.collapseKey,
        }}
      />
      {(request.qos === 0 || request.nowOrNever) && (
        <Notice tone="warn">Terminals that are not connected will not get it.</Notice>
      )}
    </Dialog>
  );
}
