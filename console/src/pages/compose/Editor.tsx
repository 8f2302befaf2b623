import { useLayoutEffect, useState } from 'preact/hooks';
import { dryRun } from '../../api/pushes';
import { readWakes } from '../../api/wakes';
import { submitted } from '../../lib/form';
import { plural } from '../../lib/format';
import { useTask } from '../../lib/hooks';
import { languageName } from '../../lib/language';
import { usePoll } from '../../lib/poll';
import { go } from '../../lib/router';
import { useSession } from '../../lib/session';
import { WAKE_CHOICES_LEVEL } from '../../lib/wakes';
import { Card } from '../../ui/Card';
import { Icon } from '../../ui/Icon';
import { Failure, Notice } from '../../ui/Notice';
import { focusPage } from '../../ui/Page';
import { Preview } from '../../ui/Preview';
import { Addressing } from './Addressing';
import { Delivery } from './Delivery';
import { couldWake, EMPTY, isBlank, type Draft, type WakeSupport } from './draft';
import { Message } from './Message';
import { Reach, useReach } from './Reach';
import { messageOf, requestOf, textOf, topicOf } from './request';
import { Review, type Reviewed } from './Review';
import { Schedule } from './Schedule';
import { saveDraft } from './storage';
import { Templates } from './Templates';
import { Trial } from './Trial';

export function Editor({ initial, displaced = EMPTY }: { initial: Draft; displaced?: Draft }) {
  const { app, caller } = useSession();
  const [draft, setDraft] = useState(initial);
  const [previous, setPrevious] = useState(displaced);
  const [isStored, setStored] = useState(true);
  const [language, setLanguage] = useState('');
  const [reviewed, setReviewed] = useState<Reviewed>();
  const reach = useReach(draft.audience, topicOf(draft), draft.category);
  const canDecline = caller.level >= WAKE_CHOICES_LEVEL;
  const readSupport = async (signal?: AbortSignal): Promise<WakeSupport> => ({
    hasService: (await readWakes(app, signal)).services.length > 0,
    canDecline,
  });
  const known = usePoll(readSupport, [canDecline], 30_000).data;
  const task = useTask();
  const edit = (changes: Partial<Draft>) => setDraft((draft) => ({ ...draft, ...changes }));
  const text = draft.texts.find((text) => text.language === language) ?? draft.texts[0]!;

  useLayoutEffect(() => setStored(saveDraft(app, draft)), [draft]);

  function replace(next: Draft): void {
    setPrevious(next === previous ? EMPTY : draft);
    setDraft(next);
    scrollTo(0, 0);
    focusPage();
  }

  async function review(): Promise<void> {
    const support = known ?? (await readSupport());
    const request = { ...requestOf(draft, support), app };
    const { audience, topic, category } = request;
    const reach = await dryRun({ app, audience, topic, category });
    setReviewed({ request, replaces: draft.replaces, reach, couldWake: couldWake(draft, support) });
  }

  function onSent(push: string): void {
    saveDraft(app, EMPTY);
    go(['pushes', push]);
  }

  return (
    <>
      {!isBlank(previous) && (
        <Notice tone="plain">
          Your earlier draft was set aside.
          <button class="small" onClick={() => replace(previous)}>
            Restore it
          </button>
        </Notice>
      )}
      {draft.replaces && (
        <Notice tone="busy">
          You are editing push {draft.replaces}. It stays scheduled until you confirm this one, and is then recalled.
          <button class="small" onClick={() => edit({ replaces: '' })}>
            Keep both
          </button>
        </Notice>
      )}
      {!isStored && <Notice tone="warn">This draft is too large to survive a reload.</Notice>}
      <div class="compose">
        <form id="draft" class="stack" onSubmit={submitted(() => task.run(review))}>
          <div class="card audience">
            {reach.data && <strong class="size">{plural(reach.data.audience, 'terminal')}</strong>}
            <Addressing draft={draft} edit={edit} />
          </div>
          <Message draft={draft} edit={edit} text={text} onLanguage={setLanguage} support={known} />
          <Schedule draft={draft} edit={edit} />
          <Delivery draft={draft} edit={edit} />
        </form>
        <div class="stack">
          <Card title="Preview">
            <Preview
              text={textOf(draft, text)}
              base={textOf(draft, draft.texts[0]!).notification}
              caption={draft.texts.length > 1 && draft.format !== 'file' ? languageName(text.language) : undefined}
            />
          </Card>
          <Card title="Recipients">
            <Reach {...reach} ignoreOptOut={draft.ignoreOptOut} />
          </Card>
          <Failure error={task.error} />
          <div class="joined">
            <button class="primary large" form="draft" aria-disabled={task.busy}>
              <Icon name="send" />
              Review and send
            </button>
            {!isBlank(draft) && <button onClick={() => replace({ ...EMPTY })}>Discard</button>}
          </div>
          <Trial message={async () => messageOf(draft, known ?? (await readSupport()))} />
          <Templates draft={draft} onUse={replace} />
        </div>
      </div>
      {reviewed && <Review {...reviewed} onSent={onSent} onClose={() => setReviewed(undefined)} />}
    </>
  );
}
