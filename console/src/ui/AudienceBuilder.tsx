import { useRef, useState } from 'preact/hooks';
import { conditionsOf, expressionOf, newCondition, type Conditions } from '../lib/conditions';
import { ConditionRow } from './ConditionRow';
import { Segments } from './Field';
import { Icon } from './Icon';

const JOINS = [
  ['and', 'Match all'],
  ['or', 'Match any'],
] as const;

interface Props {
  /** The expression. */
  value: string;
  onValue: (value: string) => void;
  /** Offers only what a saved audience may contain. */
  isSaved?: boolean;
}

/** Edits an audience as a list of conditions, and follows changes to its text. */
export function AudienceBuilder(props: Props) {
  const [isOpen, setOpen] = useState(false);
  return (
    <div class="builder">
      <button type="button" class="small" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        <Icon name="filter" />
        {isOpen ? 'Hide conditions' : 'Pick conditions'}
      </button>
      {isOpen && <ConditionList {...props} />}
    </div>
  );
}

function ConditionList({ value, onValue, isSaved }: Props) {
  // Unfinished conditions are not in the text, so the list is kept until the text is changed elsewhere.
  const [edited, setEdited] = useState(() =>
    value.trim() ? undefined : { value, conditions: { join: 'and', list: [newCondition('tag')] } as Conditions },
  );
  if (edited && edited.value !== value) setEdited(undefined);
  const { join, list } = edited?.value === value ? edited.conditions : conditionsOf(value);
  const addButton = useRef<HTMLButtonElement>(null);

  function change(changes: Partial<Conditions>): void {
    const conditions = { join, list, ...changes };
    const value = expressionOf(conditions);
    setEdited({ value, conditions });
    onValue(value);
  }

  function remove(index: number): void {
    change({ list: list.toSpliced(index, 1) });
    addButton.current?.focus();
  }

  return (
    <div class="inset">
      {list.map((condition, index) => (
        <ConditionRow
          key={index}
          label={`Condition ${index + 1}`}
          condition={condition}
          isSaved={isSaved}
          onChange={(condition) => change({ list: list.with(index, condition) })}
          onRemove={() => remove(index)}
        />
      ))}
      <div class="row">
        <button
          ref={addButton}
          type="button"
          class="small"
          onClick={() => change({ list: [...list, newCondition('tag')] })}
        >
          Add condition
        </button>
        {list.length > 1 && (
          <Segments label="Conditions to match" options={JOINS} value={join} onValue={(join) => change({ join })} />
        )}
      </div>
    </div>
  );
}
