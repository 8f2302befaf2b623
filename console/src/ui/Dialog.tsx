import type { ComponentChildren } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { ifUnchanged } from '../api/client';
import { untilUndisturbed } from '../api/edit';
import { submitted, type Values } from '../lib/form';
import { useTask } from '../lib/hooks';
import { refreshAll } from '../lib/poll';
import { isSame } from '../lib/same';
import { visible } from '../lib/text';
import { Failure } from './Notice';
import { toast } from './Toast';

export interface Question {
  title: string;
  /** The text of the button that does it. */
  confirm: string;
  danger?: boolean;
  /** What it will do, and fields. */
  children: ComponentChildren;
  /** The settings that the form replaces. Nothing is saved unless `read` returns what was shown when the form opened. */
  replaces?: { shown: unknown; read: () => Promise<unknown> };
  /**
   * Answers a sentence for a toast, or something to be shown in place of the question.
   * A call that is sent with `headers` takes effect only if what `replaces` and `run` have read is still true.
   */
  run: (values: Values, headers: Record<string, string>) => Promise<ComponentChildren>;
}

export function Dialog({
  title,
  confirm,
  danger,
  children,
  replaces,
  run,
  onClose,
}: Question & { onClose: () => void }) {
  const id = useId();
  const dialog = useRef<HTMLDialogElement>(null);
  const task = useTask();
  const [result, setResult] = useState<ComponentChildren>(null);
  const [original] = useState(replaces?.shown);
  const close = () => dialog.current?.close('meant');
  // Escape must hide neither the outcome nor a secret. Browsers let only the first be prevented.
  const stays = task.busy || !!result;

  useLayoutEffect(() => dialog.current?.showModal(), []);
  useLayoutEffect(() => {
    if (result) dialog.current?.querySelector('button')?.focus();
  }, [result]);
  // In a long form, the error would appear below the visible part.
  useLayoutEffect(() => {
    if (task.error) dialog.current?.scrollTo(0, dialog.current.scrollHeight);
  }, [task.error]);

  async function checkAndRun(values: Values) {
    const headers = ifUnchanged();
    if (replaces && !isSame(await replaces.read(), original)) {
      refreshAll();
      throw new Error(
        'These settings were changed while you edited them. Copy your input, cancel, and edit them again.',
      );
    }
    return run(values, headers);
  }

  async function act(values: Values) {
    const outcome = await untilUndisturbed(() => checkAndRun(values));
    refreshAll();
    if (typeof outcome !== 'string') return setResult(outcome);
    toast(outcome);
    close();
  }

  return (
    <dialog
      ref={dialog}
      aria-labelledby={id}
      onClose={({ currentTarget }) => (stays && !currentTarget.returnValue ? currentTarget.showModal() : onClose())}
      onCancel={(event) => stays && event.preventDefault()}
    >
      <form class="stack" onSubmit={submitted((values) => result || task.run(() => act(values)))}>
        <h2 id={id}>{visible(title)}</h2>
        {result || children}
        <Failure error={task.error} />
        <div class="row end">
          <button type="button" onClick={() => task.busy || close()}>
            {result ? 'Done' : 'Cancel'}
          </button>
          {!result && (
            <button class={danger ? 'primary danger' : 'primary'} aria-disabled={task.busy}>
              {confirm}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}
