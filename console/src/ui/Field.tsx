import type { ComponentChildren, Ref } from 'preact';
import { useId } from 'preact/hooks';

interface Common {
  label: string;
  hint?: ComponentChildren;
  name?: string;
  value?: string;
  onValue?: (value: string) => void;
}

type Control = (attributes: { id: string; 'aria-describedby'?: string }) => ComponentChildren;

export function Labelled({ label, hint, children }: Pick<Common, 'label' | 'hint'> & { children: Control }) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children({ id, 'aria-describedby': hint ? `${id}-hint` : undefined })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

interface Prose {
  dir?: 'auto';
  lang?: string;
  spellcheck?: boolean;
}

interface FieldProps extends Common, Prose {
  ref?: Ref<HTMLInputElement>;
  type?: 'text' | 'password' | 'number' | 'url' | 'date' | 'datetime-local';
  defaultValue?: string;
  placeholder?: string;
  required?: boolean;
  min?: number;
  max?: number;
  step?: number;
  suggestions?: string[];
  autocomplete?: 'off';
}

export function Field({
  label,
  hint,
  onValue,
  type = 'text',
  spellcheck = false,
  suggestions,
  autocomplete,
  ...input
}: FieldProps) {
  return (
    <Labelled label={label} hint={hint}>
      {(control) => (
        <>
          <input
            {...control}
            {...input}
            type={type as 'text'}
            list={suggestions && `${control.id}-list`}
            // Browsers ignore "off" for passwords, and would fill in a saved API token.
            autocomplete={autocomplete ?? (type === 'password' ? 'new-password' : 'off')}
            autocapitalize={spellcheck ? 'sentences' : 'off'}
            spellcheck={spellcheck}
            onInput={(event) => onValue?.(event.currentTarget.value)}
          />
          {suggestions && (
            <datalist id={`${control.id}-list`}>
              {suggestions.map((value) => (
                <option key={value} value={value} />
              ))}
            </datalist>
          )}
        </>
      )}
    </Labelled>
  );
}

interface TextAreaProps extends Common, Prose {
  rows: number;
  defaultValue?: string;
  placeholder?: string;
  required?: boolean;
  class?: string;
  'aria-invalid'?: boolean;
}

export const TextArea = ({ label, hint, onValue, ...area }: TextAreaProps) => (
  <Labelled label={label} hint={hint}>
    {(control) => <textarea {...control} {...area} onInput={(event) => onValue?.(event.currentTarget.value)} />}
  </Labelled>
);

/** For filters, rules and keys, which must not reach a spell checker. */
export const CodeArea = (props: TextAreaProps) => <TextArea class="mono" spellcheck={false} {...props} />;

export type Options<T extends string = string> = readonly (readonly [value: T, text: string])[];

interface SelectProps extends Common {
  options: Options;
  disabled?: boolean;
  required?: boolean;
}

export function Select({ label, hint, onValue, options, ...select }: SelectProps) {
  return (
    <Labelled label={label} hint={hint}>
      {(control) => (
        <select {...control} {...select} onChange={(event) => onValue?.(event.currentTarget.value)}>
          {options.map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
      )}
    </Labelled>
  );
}

interface CheckProps extends Omit<Common, 'onValue'> {
  checked?: boolean;
  defaultChecked?: boolean;
  disabled?: boolean;
  required?: boolean;
  onValue?: (checked: boolean) => void;
}

export function Check({ label, hint, onValue, ...input }: CheckProps) {
  return (
    <label class="check">
      <input type="checkbox" {...input} onChange={(event) => onValue?.(event.currentTarget.checked)} />
      <span>
        {label}&ensp;{hint && <small>{hint}</small>}
      </span>
    </label>
  );
}

interface SegmentsProps<T extends string> {
  label: string;
  options: Options<T>;
  value: T;
  onValue: (value: T) => void;
}

export function Segments<T extends string>({ label, options, value: chosen, onValue }: SegmentsProps<T>) {
  const name = useId();
  return (
    <div class="segments" role="radiogroup" aria-label={label}>
      {options.map(([value, text]) => (
        <label key={value}>
          <input type="radio" name={name} checked={value === chosen} onChange={() => onValue(value)} />
          {text}
        </label>
      ))}
    </div>
  );
}
