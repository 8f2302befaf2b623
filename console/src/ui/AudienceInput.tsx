import type { ComponentChildren } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { suggest } from '../api/suggestions';
import { complete, contextAt, type Suggestion } from '../lib/audience';
import { usePoll } from '../lib/poll';
import { useSession } from '../lib/session';
import { visible } from '../lib/text';
import { Labelled } from './Field';

interface Props {
  label: string;
  hint?: ComponentChildren;
  name?: string;
  value: string;
  onValue: (value: string) => void;
  required?: boolean;
}

export function AudienceInput({ label, hint, name, value, onValue, required }: Props) {
  const { app } = useSession();
  const list = useId();
  const input = useRef<HTMLInputElement>(null);
  /** Null while the list is closed. */
  const [caret, setCaret] = useState<number | null>(null);
  const [active, setActive] = useState(-1);

  const context = caret === null ? null : contextAt(value, caret);
  const options = usePoll(async (signal) => (context ? suggest(app, context, signal) : []), [context], 0).data ?? [];

  useLayoutEffect(() => document.getElementById(`${list}-${active}`)?.scrollIntoView({ block: 'nearest' }), [active]);

  function moveTo(caret: number | null) {
    setCaret(caret);
    setActive(-1);
  }
  const open = () => moveTo(input.current!.selectionStart);

  function accept(option: Suggestion) {
    const next = complete(value, context!, option);
    input.current!.value = next.text;
    input.current!.setSelectionRange(next.caret, next.caret);
    onValue(next.text);
    moveTo(option.insert.endsWith(' ') && context!.kind !== 'operator' ? null : next.caret);
  }

  function onKeyDown(event: KeyboardEvent) {
    const chosen = options[active];
    if (event.key === 'ArrowDown' || event.key === 'ArrowUp') {
      if (!options.length) open();
      else
        setActive(
          event.key === 'ArrowDown' ? (active + 1) % options.length : (active > 0 ? active : options.length) - 1,
        );
      event.preventDefault();
    } else if (chosen && (event.key === 'Enter' || event.key === 'Tab')) {
      accept(chosen);
      event.preventDefault();
    } else if (['Escape', 'Enter', 'ArrowLeft', 'ArrowRight', 'Home', 'End'].includes(event.key)) {
      // Escape closes the list, and not also a dialog around it.
      if (event.key === 'Escape' && options.length) event.preventDefault();
      moveTo(null);
    }
  }

  return (
    <Labelled label={label} hint={hint}>
      {(control) => (
        <div class="combobox">
          <input
            {...control}
            ref={input}
            type="text"
            name={name}
            class="mono"
            role="combobox"
            value={value}
            required={required}
            placeholder="plan=plus and language:es"
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
            aria-autocomplete="list"
            aria-controls={list}
            aria-expanded={options.length > 0}
            aria-activedescendant={options[active] && `${list}-${active}`}
            onInput={(event) => {
              onValue(event.currentTarget.value);
              open();
            }}
            onClick={open}
            onBlur={() => moveTo(null)}
            onKeyDown={onKeyDown}
          />
          <ul
            id={list}
            role="listbox"
            aria-label="Completions"
            tabIndex={-1}
            hidden={!options.length}
            onMouseDown={(event) => event.preventDefault()}
          >
            {options.map((option, index) => (
              <li
                key={option.insert}
                id={`${list}-${index}`}
                role="option"
                aria-selected={index === active}
                onClick={() => accept(option)}
              >
                <span class="mono">{visible(option.insert)}</span> <small>{option.hint}</small>
              </li>
            ))}
          </ul>
        </div>
      )}
    </Labelled>
  );
}
