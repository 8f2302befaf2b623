import { answerOf, api } from '../../api/client';
import { languageName } from '../../lib/language';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Badge, TerminalLink } from '../../ui/marks';
import { Loaded, Words } from '../../ui/Notice';
import { StateName } from '../../ui/StateBar';

/** Why one terminal has or lacks a push. */
export function Explanation({ push, terminal }: { push: string; terminal: string }) {
  const { app } = useSession();
  const explanation = usePoll(
    (signal) =>
      answerOf(terminal, 'terminal', () =>
        api.GET('/v1/pushes/{push}/terminals/{terminal}', {
          params: { path: { push, terminal }, query: { app } },
          signal,
        }),
      ),
    [push, terminal],
    2000,
  );
  return (
    <Loaded from={explanation}>
      {({ state, words, displayed, opened, wake, handedOver, language, variant, awaitsAudience }) => (
        <div class="explanation" role="group" aria-label="Explanation">
          <div class="row">
            {/^#\d+$/.test(terminal) ? <span class="id">{terminal}</span> : <TerminalLink id={terminal} />}
            <span aria-live="polite">
              {state !== 'TARGET_STATE_UNSPECIFIED' ? (
                <StateName state={state.toLowerCase()} />
              ) : awaitsAudience ? (
                'Audience not evaluated yet'
              ) : (
                'Not in the audience'
              )}
            </span>
            {wake && <StateName state={wake.mark} />}
            {handedOver && <StateName state="handed-over" />}
            {language && <Badge tone="plain">{languageName(language)} text</Badge>}
            {variant && <Badge tone="plain">Variant {variant}</Badge>}
            {displayed && <Badge tone="plain">Displayed</Badge>}
            {opened && <Badge tone="plain">Opened</Badge>}
          </div>
          <p>
            <Words text={words} />
          </p>
        </div>
      )}
    </Loaded>
  );
}
