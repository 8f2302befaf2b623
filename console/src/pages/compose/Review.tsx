import { sendPush } from '../../api/pushes';
import { replacePush } from '../../api/replace';
import type { DryRun, PushRequest } from '../../api/types';
import { plural } from '../../lib/format';
import { formatLabels } from '../../lib/labels';
import { optionsInWords, propertiesInWords } from '../../lib/options';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { Dialog } from '../../ui/Dialog';
import { Facts } from '../../ui/Facts';
import { Literal } from '../../ui/marks';
import { Notice } from '../../ui/Notice';
import { Previews } from '../../ui/Preview';
import { ReachWarnings } from './Reach';
import { isScheduled, warningsOf } from './warnings';

export interface Reviewed {
  request: PushRequest;
  replaces: string;
  reach: DryRun;
  couldWake: boolean;
}

interface Props extends Reviewed {
  onSent: (push: string) => void;
  onClose: () => void;
}

export function Review({ request, replaces, reach, couldWake, onSent, onClose }: Props) {
  const { app } = useSession();

  async function send(): Promise<string> {
    const { push, audience, repeated } = await sendPush(request);
    onSent(push);
    const size = request.lateAudience || request.waitForDevice ? '' : ` for ${plural(audience, 'terminal')}`;
    return `Push ${push} ${repeated ? 'was already' : 'was'} accepted${size}.`;
  }

  async function replace(): Promise<string> {
    const { push, isRecalled } = await replacePush(app, replaces, request);
    onSent(isRecalled ? push : replaces);
    return isRecalled
      ? `Push ${push} has replaced push ${replaces}.`
      : `Push ${push} was accepted, but push ${replaces} is only held. Recall it here.`;
  }

  return (
    <Dialog
      title={`Push to ${request.lateAudience ? 'currently ' : ''}${plural(reach.audience, 'terminal')}?`}
      confirm={isScheduled(request.release) ? 'Schedule' : 'Send'}
      run={replaces ? replace : send}
      onClose={onClose}
    >
      <div class="stack review" role="group" aria-label="Review" tabIndex={0}>
        {warningsOf(request, reach.audience, couldWake).map((warning) => (
          <Notice key={warning} tone="warn">
            {warning}
          </Notice>
        ))}
        <ReachWarnings reach={reach} ignoreOptOut={request.ignoreOptOut} />
        <div class="halves">
          <Previews message={request} />
          <Facts
            of={{
              Replaces: replaces && `Push ${replaces}, which will be recalled`,
              App: app,
              Audience: <Literal text={request.audience?.expression ?? ''} />,
              ...optionsInWords(request),
              Texts: request.template && "Filled from each terminal's tags",
              Topic: <Literal text={request.topic ?? ''} />,
              Labels: visible(formatLabels(request.labels ?? {})),
              Properties: propertiesInWords(request.properties),
            }}
          />
        </div>
      </div>
    </Dialog>
  );
}
