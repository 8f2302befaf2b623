import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { submitted } from '../lib/form';
import { setQuery, useRoute } from '../lib/router';

type Binding = { value: string; onValue: (value: string) => void };

interface Props<Name extends string> {
  names: readonly Name[];
  /** `typed` binds a field that counts once the form is submitted, `chosen` one that counts at once. */
  children: (bind: Record<'typed' | 'chosen', (name: Name) => Binding>) => ComponentChildren;
}

/** A search that is kept in the address, so that it can be passed on. */
export function Filters<Name extends string>({ names, children }: Props<Name>) {
  const { query } = useRoute();
  const [edits, setEdits] = useState<Record<string, string>>({});
  useLayoutEffect(() => setEdits({}), [query]);
  const value = (name: Name) => edits[name] ?? query[name] ?? '';
  const trimmed = Object.fromEntries(Object.entries(edits).map(([name, text]) => [name, text.trim()]));

  return (
    <form class="filters" role="search" onSubmit={submitted(() => setQuery(trimmed))}>
      {children({
        typed: (name) => ({ value: value(name), onValue: (text) => setEdits((edits) => ({ ...edits, [name]: text })) }),
        chosen: (name) => ({ value: value(name), onValue: (text) => setQuery({ ...trimmed, [name]: text }) }),
      })}
      <div class="row">
        <button>Search</button>
        {names.some((name) => query[name]) && (
          <button
            type="button"
            class="quiet"
            onClick={() => setQuery(Object.fromEntries(names.map((name) => [name, ''])))}
          >
            Clear
          </button>
        )}
      </div>
    </form>
  );
}
