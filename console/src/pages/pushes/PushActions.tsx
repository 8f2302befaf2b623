import { answer, api } from '../../api/client';
import type { Status } from '../../api/types';
import { unopened } from '../../lib/audience';
import { plural } from '../../lib/format';
import { href } from '../../lib/router';
import { useSession } from '../../lib/session';
import { isUnreleased } from '../../lib/states';
import { Action } from '../../ui/Action';
import { RecallEffect, recallWake } from './parts';

export function PushActions({ status }: { status: Status }) {
  const { app, may } = useSession();
  if (!may.push) return null;

  const { push, release } = status;
  const request = { params: { path: { push } }, body: { app } };
  const waits = !status.recalled && release?.phase === 'WAITING_FOR_TIME';
  const isHeld = !status.recalled && (release?.phase === 'HELD' || release?.phase === 'HELD_LOW');
  const unreleased = status.audienceUnknown
    ? 'audience'
    : plural(Math.max(0, Number(status.audience) - Number(release?.released ?? 0)), 'terminal');

  return (
    <>
      {status.delivered !== '0' && (
        <a
          class="button"
          title="Compose a push to those who received this push and have not opened it on any device"
          href={href(['compose'], { remind: push, to: unopened(push) })}
        >
          Remind
        </a>
      )}
      {may.seePayloads && !status.fromTerminal && (
        <a class="button" href={href(['compose'], { duplicate: push })}>
          Duplicate
        </a>
      )}
      {may.seePayloads && isUnreleased(status) && (
        <a class="button" href={href(['compose'], { edit: push })}>
          Edit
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
            The push will not be released to the remaining <strong>{unreleased}</strong> until you resume it.
          </p>
          <p class="muted">Deliveries that are already released continue, and the time to live keeps running.</p>
        </Action>
      )}
      {isHeld && (
        <Action
          label="Resume"
          look="primary"
          title={`Resume push ${push}?`}
          confirm="Resume"
          run={() => api.POST('/v1/pushes/{push}:resume', request).then(() => `Push ${push} was resumed.`)}
        >
          <p>
            The release to the remaining <strong>{unreleased}</strong> will continue as planned.
          </p>
          {release.phase === 'HELD_LOW' && (
            <p class="muted">The next stage follows at once, although the last stage missed its delivery rate.</p>
          )}
        </Action>
      )}
      {!status.recalled && (
        <Action
          label="Recall"
          title={`Recall push ${push}?`}
          confirm="Recall"
          danger
          run={async (values) => {
            const body = { app, ...recallWake(values) };
            const after = await answer(api.POST('/v1/pushes/{push}:cancel', { ...request, body }));
            const wakes = body.wake ? ` Push ${after.recallWake} carries the silent wakes.` : '';
            if (status.audienceUnknown || after.cancelled === '0') return `Push ${push} was recalled.${wakes}`;
            return `Push ${push} was recalled: ${plural(after.cancelled, 'terminal')} will not receive it.${wakes}`;
          }}
        >
          {status.audienceUnknown && <p>The push has not gone out yet, and nobody will receive it.</p>}
          {!status.audienceUnknown && status.pending !== '0' && (
            <p>
              The push will be cancelled for all terminals that have not received it yet: currently{' '}
              <strong>{plural(status.pending, 'terminal')}</strong>.
            </p>
          )}
          {status.fallback && <p>Nothing more will be posted to the fallback webhook for this push.</p>}
          <RecallEffect delivered={status.delivered} />
        </Action>
      )}
    </>
  );
}
