import { USERS_LEVEL } from '../../lib/levels';
import { useSession } from '../../lib/session';
import { Check } from '../../ui/Field';
import { Notice } from '../../ui/Notice';
import { bindings, type Edit } from './draft';

/** What makes a message differ between users: their tags, and the variants of a copied push. */
export function Personal({ draft, edit }: Edit) {
  const { caller } = useSession();
  const { variants, template } = draft;
  const fixed = variants?.filter(({ text }) => text).map(({ name }) => name) ?? [];
  return (
    <>
      {(caller.level >= USERS_LEVEL || template) && (
        <Check
          label="Fill from tags"
          hint="{{first_name|there}} becomes the tag first_name, or else “there”."
          {...bindings({ draft, edit }).flag('template')}
        />
      )}
      {variants && (
        <Notice tone="warn">
          <span>
            Copied variants: {variants.map(({ name, percent }) => `${name} (${percent}%)`).join(', ')}.{' '}
            {fixed.length > 0 && `Your changes to the text do not apply to ${fixed.join(', ')}.`}
          </span>
          <button type="button" class="small" onClick={() => edit({ variants: undefined })}>
            Remove variants
          </button>
        </Notice>
      )}
    </>
  );
}
