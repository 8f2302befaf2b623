import { listOptOuts } from '../../api/optOuts';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { AudienceInput } from '../../ui/AudienceInput';
import { Field } from '../../ui/Field';
import { bindings, type Edit } from './draft';

export function Addressing(props: Edit) {
  const { app } = useSession();
  const { field } = bindings(props);
  const optOuts = usePoll((signal) => listOptOuts({ app }, signal), [], 0);
  return (
    <>
      <AudienceInput
        label="Audience"
        required
        {...field('audience')}
        hint={
          <>
            Combine with <code>and</code>, <code>or</code>, <code>not</code> and parentheses. Press the down arrow for
            suggestions.
          </>
        }
      />
      <div class="fields">
        <Field
          label="Category"
          hint="Such as marketing. People can opt out of each category."
          suggestions={Object.keys(optOuts.data?.categories ?? {})}
          {...field('category')}
        />
        <Field
          label="Labels"
          placeholder="campaign=spring, team=shop"
          hint="Pushes with the same label form a campaign."
          {...field('labels')}
        />
      </div>
    </>
  );
}
