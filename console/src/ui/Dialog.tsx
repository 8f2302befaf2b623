import type { ComponentChildren } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { submitted, type Values } from '../lib/form';
import { useTask } from '../lib/hooks';
import { refreshAll } from '../lib/poll';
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
  /** Answers a sentence for a toast, or something to be shown in place of the question. */
  run: (values: Values) => Promise<ComponentChildren>;
}

export function Dialog({ title, confirm, danger, children, run, onClose }: Question & { onClose: () => void }) {
  const id = useId();
  const dialog = useRef<HTMLDialogElement>(null);
  const task = useTask();
  const [result, setResult] = useState<ComponentChildren>(null);
  const close = () => dialog.current?.close('meant');
  // Escape must hide neither the outcome nor a secret. Browsers let only the first be prevented.
  const stays = task.busy || !!result;

  useLayoutEffect(() => dialog.current?.showModal(), []);
  useLayoutEffect(() => {
    if (result) dialog.current?.querySelector('button')?.focus();
  }, [result]);

  async function act(values: Values) {
    const outcome = await run(values);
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
