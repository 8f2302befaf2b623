import { dryRun } from '../../api/pushes';
import type { DryRun } from '../../api/types';
import { withBareTags } from '../../lib/audience';
import { count, plural } from '../../lib/format';
import { useSettled } from '../../lib/hooks';
import { usePoll, type Polled } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { TerminalLink } from '../../ui/marks';
import { Notice, Warnings, Words } from '../../ui/Notice';

const NAMED = 4;

/** The size of an audience and some of its members, while it is typed. */
export function useReach(audience: string, typedTopic = '', typedCategory = '') {
  const { app } = useSession();
  const expression = useSettled(withBareTags(audience.trim()));
  const topic = useSettled(/\btopic\b/.test(expression) ? typedTopic : '');
  const category = useSettled(typedCategory.trim());
  return usePoll(
    async (signal) =>
      expression ? dryRun({ app, audience: { expression }, topic, category, sample: NAMED }, signal) : null,
    [expression, topic, category],
    10_000,
  );
}

export function Reach({ data, error, ignoreOptOut }: Polled<DryRun | null> & { ignoreOptOut: boolean }) {
  return (
    <div class="stack reach">
      <p aria-live="polite">
        <strong class="figure">{data ? count(data.audience) : '–'}</strong>{' '}
        <span class="muted">{data?.audience === '1' ? 'terminal' : 'terminals'}</span>
      </p>
      {data === null && <p class="muted">Enter an audience to see which terminals it selects.</p>}
      {error && (
        <div role="status">
          <Notice tone="warn">
            <Words text={error.message} />
          </Notice>
        </div>
      )}
      {data && (
        <>
          <ul class="sample" aria-label="Sample of the audience">
            {data.sample.map((id) => (
              <li key={id}>
                <TerminalLink id={id} />
              </li>
            ))}
          </ul>
          <ReachWarnings reach={data} ignoreOptOut={ignoreOptOut} />
        </>
      )}
    </div>
  );
}

export function ReachWarnings({
  reach: { warnings, optedOut, capped, caps, unknown },
  ignoreOptOut,
}: {
  reach: DryRun;
  ignoreOptOut?: boolean;
}) {
  return (
    <>
      <Warnings texts={warnings} />
      {optedOut !== '0' && !ignoreOptOut && (
        <Notice tone="plain">
          {plural(optedOut, 'terminal has', 'terminals have')} opted out and will not receive the push.
        </Notice>
      )}
      {capped !== '0' && (
        <Notice tone="warn">
          {plural(capped, 'terminal')} would not receive the push now, because of the frequency cap {caps}.
        </Notice>
      )}
      {unknown.length > 0 && (
        <Notice tone="warn">
          Left out because they are not registered: {visible(unknown.slice(0, NAMED).join(', '))}
          {unknown.length > NAMED && ` and ${count(unknown.length - NAMED)} more`}
        </Notice>
      )}
    </>
  );
}
