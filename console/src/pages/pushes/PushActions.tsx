import { answer, api } from '../../api/client';
import type { Status } from '../../api/types';
import { unopened } from '../../lib/audience';
import { plural } from '../../lib/format';
import { formatLabels } from '../../lib/labels';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { RecallEffect } from './parts';

export function PushActions({ status }: { status: Status }) {
  const { app, may } = useSession();
  if (!may.push) return null;

  const { push, release } = status;
  const request = { params: { path: { push } }, body: { app } };
  const waits = !status.recalled && release?.phase === 'WAITING_FOR_TIME';
  const isHeld = !status.recalled && (release?.phase === 'HELD' || release?.phase === 'HELD_LOW');
  const unreleased = plural(Math.max(0, Number(status.audience) - Number(release?.released ?? 0)), 'terminal');

  return (
    <>
      {status.delivered !== '0' && (
        <a
          class="button"
          title="Compose a push to those who have this one and have not opened it"
          href={href(['compose'], { to: unopened(push), topic: status.topic, labels: formatLabels(status.labels) })}
        >
          Remind
        </a>
      )}
      {waits && (
        <Action
          label="Hold"
          title={`Hold push ${push}?`}
          confirm="Hold"
          run={() => api.POST('/v1/pushes/{push}:hold', request).then(() => `Push ${push} is held.`)}
        >
          <p>
            It is not released to the other <strong>{unreleased}</strong> until you resume it.
          </p>
          <p class="muted">What is released already goes on, and the time to live keeps running.</p>
        </Action>
      )}
      {isHeld && (
        <Action
          label="Resume"
          look="primary"
          title={`Resume push ${push}?`}
          confirm="Resume"
          run={() => api.POST('/v1/pushes/{push}:resume', request).then(() => `Push ${push} goes on.`)}
        >
          <p>
            The release to the other <strong>{unreleased}</strong> goes on by its plan.
          </p>
          {release.phase === 'HELD_LOW' && (
            <p class="muted">The next stage follows at once, although the last one fell short.</p>
          )}
        </Action>
      )}
      {!status.recalled && (status.pending !== '0' || waits || isHeld) && (
        <Action
          label="Recall"
          title={`Recall push ${push}?`}
          confirm="Recall"
          danger
          run={async () => {
            const { cancelled } = await answer(api.POST('/v1/pushes/{push}:cancel', request));
            return `Push ${push} is recalled: ${plural(cancelled, 'terminal')} will never get it.`;
          }}
        >
          <p>
            It is taken back from everyone who does not have it yet:{' '}
            <strong>{plural(status.pending, 'terminal')}</strong> now.
          </p>
          <RecallEffect delivered={status.delivered} />
        </Action>
      )}
    </>
  );
}
