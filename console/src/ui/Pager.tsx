import { useState } from 'preact/hooks';

/** The way through a list with cursors. It begins anew when `inputs` change; the history keeps it for Back. */
export function usePages(inputs: unknown[]) {
  const key = JSON.stringify(inputs);
  const [state, setState] = useState<{ key: string; cursors: string[] }>({ key, cursors: history.state?.[key] ?? [] });
  function move(cursors: string[]) {
    history.replaceState({ ...history.state, [key]: cursors }, '');
    setState({ key, cursors });
  }
  if (state.key !== key) move([]);
  const cursors = state.key === key ? state.cursors : [];
  return {
    cursor: cursors.at(-1),
    number: cursors.length + 1,
    forward: (cursor: string) => move([...cursors, cursor]),
    back: () => move(cursors.slice(0, -1)),
  };
}

export function Pager({ pages, next }: { pages: ReturnType<typeof usePages>; next: string | undefined }) {
  if (pages.number === 1 && !next) return null;
  return (
    <div class="pager">
      <span class="muted" aria-live="polite">
        Page {pages.number}
      </span>
      <button class="small" aria-disabled={pages.number === 1} onClick={pages.back}>
        Previous
      </button>
      <button class="small" aria-disabled={!next} onClick={() => next && pages.forward(next)}>
        Next
      </button>
    </div>
  );
}
