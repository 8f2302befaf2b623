import { answer, api } from '../../api/client';
import type { Terminal } from '../../api/types';
import type { Values } from '../../lib/form';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { Action } from '../../ui/Action';
import { Check, Field } from '../../ui/Field';
import { tagsOf } from './parts';

export function EditTags({ terminal }: { terminal: Terminal }) {
  const { app } = useSession();
  const tags = tagsOf(terminal);

  async function run(values: Values) {
    const [key, value] = [values.text('key'), values.text('value')];
    const removed = values.all('remove').map((tag): [string, string] => JSON.parse(tag));
    if (!key !== !value || (!key && !removed.length))
      throw new Error('Enter a key and a value, or choose a tag to remove.');
    const removedOf = (key: string) => ({ values: removed.filter((tag) => tag[0] === key).map((tag) => tag[1]) });
    const added = values.text('keep') ? { addValues: { [key]: { values: [value] } } } : { setTags: { [key]: value } };
    const body = {
      app,
      audience: { terminals: { ids: [terminal.id] } },
      removeValues: Object.fromEntries(removed.map(([key]) => [key, removedOf(key)])),
      ...(key && added),
    };
    const { left } = await answer(api.POST('/v1/terminals:update', { body }));
    if (left !== '0') throw new Error('A terminal can have at most 64 tags. Remove one first.');
    return 'The tags were saved.';
  }

  return (
    <Action label="Edit tags" look="small" title={`Tags of ${terminal.id}`} confirm="Save" run={run}>
      <div class="fields">
        <Field label="Key" name="key" suggestions={[...new Set(tags.map(([key]) => key))]} />
        <Field label="Value" name="value" />
      </div>
      <Check label="Keep the key's other values" name="keep" />
      {tags.length > 0 && (
        <fieldset>
          <legend>Remove</legend>
          {tags.map((tag) => (
            <Check key={JSON.stringify(tag)} label={visible(tag.join('='))} name="remove" value={JSON.stringify(tag)} />
          ))}
        </fieldset>
      )}
    </Action>
  );
}
