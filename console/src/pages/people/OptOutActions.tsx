import { setOptOut, type OptOut } from '../../api/optOuts';
import type { Values } from '../../lib/form';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Field, Select } from '../../ui/Field';

const KINDS = [
  ['alias', 'A user, on all devices'],
  ['terminal', 'One terminal'],
] as const;

const listName = (category: string): string =>
  category ? `the opt-out list for ${category}` : 'the general opt-out list';

async function change(app: string, entry: OptOut, isOut: boolean): Promise<string> {
  const hasChanged = await setOptOut(app, entry, isOut);
  const [changed, unchanged] = isOut ? ['added to', 'already on'] : ['removed from', 'not on'];
  return `${entry.name} was ${hasChanged ? changed : unchanged} ${listName(entry.category)}.`;
}

interface Props {
  isOut: boolean;
  /** The user. Without one, the dialog asks for a user or terminal. */
  name?: string;
  category?: string;
  categories?: string[];
  onChanged?: (category: string) => void;
}

export function ChangeOptOut({ isOut, name, category, categories, onChanged }: Props) {
  const { app } = useSession();
  const verb = isOut ? 'Opt out' : 'Opt in';

  async function run(values: Values): Promise<string> {
    const kind = values.text('kind') === 'terminal' ? 'terminal' : 'alias';
    const chosen = values.text('category').toLowerCase();
    const outcome = await change(app, { kind, name: name ?? values.text('name'), category: chosen }, isOut);
    onChanged?.(chosen);
    return outcome;
  }

  return (
    <Action label={verb} title={name ? `${verb} ${name}` : verb} confirm={verb} run={run}>
      {!name && (
        <div class="fields">
          <Select label="Who" name="kind" options={KINDS} />
          <Field label="Alias or id" name="name" required />
        </div>
      )}
      <Field
        label="Category"
        name="category"
        defaultValue={category}
        suggestions={categories}
        hint="Leave empty for the general list, which applies to all pushes."
      />
      <p class="muted">
        {isOut ? 'Pushes that were already released may still be delivered.' : 'Entries on other lists still apply.'}
      </p>
    </Action>
  );
}

export function RemoveOptOut({ entry }: { entry: OptOut }) {
  const { app } = useSession();
  return (
    <Action
      label="Remove"
      name={`Remove ${entry.name}`}
      look="small"
      title={`Remove ${entry.name}?`}
      confirm="Remove"
      run={() => change(app, entry, false)}
    >
      <p>They will leave {listName(entry.category)} and get those pushes again, unless another entry applies.</p>
    </Action>
  );
}
