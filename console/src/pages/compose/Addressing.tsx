import { campaignNames, declaredCategories } from '../../api/names';
import { listOptOuts } from '../../api/optOuts';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { AudienceBuilder } from '../../ui/AudienceBuilder';
import { AudienceInput } from '../../ui/AudienceInput';
import { Field } from '../../ui/Field';
import { bindings, type Edit } from './draft';

export function Addressing(props: Edit) {
  const { app } = useSession();
  const { field } = bindings(props);
  const optOuts = usePoll((signal) => listOptOuts({ app }, signal), [], 0);
  const declared = usePoll((signal) => declaredCategories(app, signal), [], 0);
  const campaigns = usePoll((signal) => campaignNames(app, signal), [], 0);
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
      <AudienceBuilder {...field('audience')} />
      <div class="fields three">
        <Field
          label="Campaign"
          hint="Its pushes share one funnel."
          suggestions={campaigns.data ?? []}
          {...field('campaign')}
        />
        <Field
          label="Category"
          hint="Such as marketing. People can opt out of each category."
          suggestions={declared.data?.length ? declared.data : Object.keys(optOuts.data?.categories ?? {})}
          {...field('category')}
        />
        <Field
          label="Labels"
          placeholder="team=shop, season=spring"
          hint="For finding the push later."
          {...field('labels')}
        />
      </div>
    </>
  );
}
