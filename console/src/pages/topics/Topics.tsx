import { useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { Field } from '../../ui/Field';
import { Filters } from '../../ui/Filters';
import { Page } from '../../ui/Page';
import { Retained } from './Retained';
import { Subscribers } from './Subscribers';

export function Topics() {
  const { app } = useSession();
  const { topic = '' } = useRoute().query;
  return (
    <Page title="Topics" lead={`What is retained in ${app}, and who subscribes.`}>
      <Filters names={['topic']}>
        {({ typed }) => <Field label="Topic or filter" placeholder="devices/+/state" {...typed('topic')} />}
      </Filters>
      <div class="columns top">
        <Retained filter={topic} />
        <Subscribers topic={topic} />
      </div>
    </Page>
  );
}
