import { useLayoutEffect } from 'preact/hooks';
import { pushContent, pushStatus } from '../../api/pushes';
import type { Query } from '../../lib/hash';
import { parseLabels } from '../../lib/labels';
import { usePoll } from '../../lib/poll';
import { setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { copyOf, labelsDraft, reminderOf } from './copy';
import { EMPTY, type Draft } from './draft';
import { Editor } from './Editor';
import { loadDraft } from './storage';

/** The draft that a link to Compose asks for, and the unsent one that it displaces. */
async function open(app: string, query: Query, signal: AbortSignal): Promise<{ initial: Draft; displaced?: Draft }> {
  const { to, topic, labels, remind, duplicate, edit } = query;
  const given = {
    ...(to && { audience: to }),
    ...(topic && { topic }),
    ...(labels && labelsDraft(parseLabels(labels))),
  };
  const stored = loadDraft(app);
  const source = remind ?? duplicate ?? edit;
  if (!source) {
    // A push to somebody else must not recall the push that was being edited.
    return to && stored.replaces
      ? { initial: { ...EMPTY, ...given }, displaced: stored }
      : { initial: { ...stored, ...given } };
  }

  const status = await pushStatus(app, source, signal);
  if (remind) return { initial: { ...reminderOf(status), ...given }, displaced: stored };
  const copy = copyOf(status, await pushContent(app, source, signal));
  return { initial: duplicate ? { ...copy, at: '' } : { ...copy, replaces: source }, displaced: stored };
}

export function Compose() {
  const { app } = useSession();
  const { query } = useRoute();
  const opened = usePoll<Awaited<ReturnType<typeof open>>>(
    async (signal, last) => last ?? open(app, query, signal),
    [],
    0,
  );
  useLayoutEffect(() => {
    // Otherwise a reload would apply the link again, over what was typed since.
    if (opened.data) setQuery({ to: '', topic: '', labels: '', remind: '', duplicate: '', edit: '' });
  }, [opened.data]);

  return (
    <Page title="Compose" lead={`Create a push in the app ${app}. You review it before it is sent.`}>
      <Loaded from={opened}>{(drafts) => <Editor {...drafts} />}</Loaded>
    </Page>
  );
}
