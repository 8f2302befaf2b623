import { useState } from 'preact/hooks';

/** The way through a list with cursors. It begins anew when `inputs` change. */
export function usePages(inputs: unknown[]) {
  const key = JSON.stringify(inputs);
  const [state, setState] = useState({ key, cursors: [] as string[] });
  if (state.key !== key) setState({ key, cursors: [] });
  const cursors = state.key === key ? state.cursors : [];
  return {
    cursor: cursors.at(-1),
    number: cursors.length + 1,
    forward: (cursor: string) => setState({ key, cursors: [...cursors, cursor] }),
    back: () => setState({ key, cursors: cursors.slice(0, -1) }),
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
