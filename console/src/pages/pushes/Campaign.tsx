import { answer, api } from '../../api/client';
import { pair, unopened } from '../../lib/audience';
import { capitalised, count, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { href, setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { OUTCOMES } from '../../lib/states';
import { Action } from '../../ui/Action';
import { Card } from '../../ui/Card';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { StateBar, StateCounts } from '../../ui/StateBar';
import { Funnel } from './Funnel';
import { RecallEffect, recallWake } from './parts';
import { ExportPushes, PushList } from './PushList';

export function Campaign({ label }: { label: string }) {
  const { app, may } = useSession();
  const { query } = useRoute();
  const state = OUTCOMES.find((outcome) => outcome === query.state);
  const campaign = usePoll(
    (signal) => answer(api.GET('/v1/campaign', { params: { query: { app, label } }, signal })),
    [],
    3000,
  );
  const { data } = campaign;
  const filter = { labels: [label], state };
  const [key = '', ...value] = label.split('=');
  const quoted = pair(key, value.join('='));

  const actions = may.push && data && data.pushes !== data.purgedPushes && (
    <>
      {data.status.delivered !== '0' && (
        <a
          class="button"
          title="Compose a push to those who received one of these pushes and opened none on any device"
          href={href(['compose'], { remind: data.status.push, to: unopened(quoted), labels: quoted })}
        >
          Remind
        </a>
      )}
      {!data.status.recalled && (
        <Action
          label="Recall all"
          title={`Recall ${label}?`}
          confirm="Recall all"
          danger
          run={(values) =>
            api
              .POST('/v1/campaign:cancel', { body: { app, label, ...recallWake(values) } })
              .then(() => `The campaign ${label} was recalled.`)
          }
        >
          {data.unsettled !== '0' && (
            <p>
              <strong>{plural(data.unsettled, 'unfinished push', 'unfinished pushes')}</strong> will be cancelled for
              all terminals that are still waiting: currently {plural(data.status.pending, 'delivery', 'deliveries')}
              {data.status.audienceUnknown && ', and those whose audience is not known yet'}.
            </p>
          )}
          <RecallEffect delivered={data.status.delivered} />
        </Action>
      )}
    </>
  );

  return (
    <Page title={label} parent={['Campaigns', 'campaigns']} actions={actions} lead="All pushes with this label.">
      <Loaded from={campaign}>
        {({ pushes, unsettled, status }) => (
          <>
            <Funnel of={{ label }} />
            {status.audience !== '0' && (
              <Card
                title={`Deliveries of ${plural(pushes, 'push', 'pushes')}`}
                aside={
                  <span class="muted">{count(unsettled)} not finished. A terminal counts once for each push.</span>
                }
              >
                <StateBar counts={status} large />
                <StateCounts
                  counts={status}
                  chosen={state}
                  onChoose={(next) => setQuery({ state: next === state ? '' : next })}
                />
              </Card>
            )}
          </>
        )}
      </Loaded>
      <Card
        title={state ? `${capitalised(state)} for some terminals` : 'Pushes in this campaign'}
        aside={<ExportPushes filter={filter} look="small" />}
      >
        <PushList filter={filter} size={15} empty="No stored push matches." />
      </Card>
    </Page>
  );
}
