import { useEffect, useState } from 'preact/hooks';
import { createStore } from './store';

export interface Polled<T> {
  /** The last answer. It stays when a later call fails. */
  data?: T;
  error?: Error;
}

const RETRY_MS = 3000;
const RETRY_MS_MAX = 30_000;

/** What is costly is asked for less often, so that a page keeps the cluster busy for a tenth of the time at most. */
export function pauseAfter(tookMs: number, everyMs: number, failed: boolean): number {
  return Math.max(everyMs, failed ? Math.min(Math.max(10 * tookMs, RETRY_MS), RETRY_MS_MAX) : 10 * tookMs);
}

const changes = createStore(0);

/** After a change: everything on the page is asked for again. */
export const refreshAll = () => changes.set(changes.get() + 1);

/** While it is set, nothing on the page changes by itself. */
export const isPaused = createStore(false);
isPaused.subscribe((paused) => paused || refreshAll());

/**
 * Calls `load`, and again at least `everyMs` after each answer: never twice at a time, and not while the page is hidden.
 * With `everyMs` 0 it is repeated only after a failure and by `refreshAll`.
 * It begins anew, without data, when `inputs` change.
 */
export function usePoll<T>(
  load: (signal: AbortSignal, last: T | undefined) => Promise<T>,
  inputs: unknown[],
  everyMs: number,
): Polled<T> {
  const key = JSON.stringify(inputs);
  const [state, setState] = useState<Polled<T> & { key: string }>({ key });

  useEffect(() => {
    /** One for each call: a signal holds on to the requests that were made with it. */
    let running: AbortController | undefined;
    let again = false;
    let repeats = false;
    let timer: number | undefined;
    let data = state.key === key ? state.data : undefined;

    async function run() {
      clearTimeout(timer);
      again = !!running;
      if (running) return;
      const { signal } = (running = new AbortController());
      const began = performance.now();
      let error: Error | undefined;
      try {
        data = await load(signal, data);
      } catch (thrown) {
        error = thrown as Error;
      }
      running = undefined;
      if (signal.aborted) return;
      setState({ key, data, error });
      repeats = everyMs > 0 || !!error;
      if (again) void run();
      else if (repeats) timer = window.setTimeout(repeat, pauseAfter(performance.now() - began, everyMs, !!error));
    }

    function repeat() {
      if (repeats && !document.hidden && !isPaused.get()) void run();
    }

    void run();
    document.addEventListener('visibilitychange', repeat);
    const unsubscribe = changes.subscribe(run);
    return () => {
      running?.abort();
      clearTimeout(timer);
      document.removeEventListener('visibilitychange', repeat);
      unsubscribe();
    };
  }, [key, everyMs]);

  return state.key === key ? state : {};
}
