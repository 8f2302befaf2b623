import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Dialog, type Question } from './Dialog';
import { focusPage } from './Page';

interface Props extends Question {
  label: string;
  /** For screen readers, where several buttons have the same label. */
  name?: string;
  look?: 'primary' | 'small';
}

/** A button that says what it will do before it does it. */
export function Action({ label, name, look, ...question }: Props) {
  const [open, setOpen] = useState(false);
  const wasUsed = useRef(false);

  // What it does often removes the button, and the keyboard would be left nowhere.
  useLayoutEffect(
    () => () => {
      if (wasUsed.current) queueMicrotask(() => document.activeElement === document.body && focusPage());
    },
    [],
  );

  function ask() {
    wasUsed.current = true;
    setOpen(true);
  }

  return (
    <>
      <button type="button" class={look} aria-label={name} aria-haspopup="dialog" onClick={ask}>
        {label}
      </button>
      {open && <Dialog {...question} onClose={() => setOpen(false)} />}
    </>
  );
}
