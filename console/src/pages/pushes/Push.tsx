import { useEffect, useRef } from 'preact/hooks';
import { answer, api } from '../../api/client';
import type { Status } from '../../api/types';
import { dateTime, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { href, setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { amount, OUTCOMES_AND_MARKS, type Outcome } from '../../lib/states';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Time } from '../../ui/marks';
import { Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { StateBar, StateCounts } from '../../ui/StateBar';
import { Breakdown } from './Breakdown';
import { Content } from './Content';
import { Labels, Phase } from './parts';
import { PushActions } from './PushActions';
import { Receipts } from './Receipts';
import { Release } from './Release';
import { Targets } from './Targets';

/** Those who lack a push are shown first. */
const BY_INTEREST: Outcome[] = ['pending', 'dropped', 'expired', 'cancelled', 'collapsed', 'delivered', 'sent'];

export function Push({ id }: { id: string }) {
  const { app } = useSession();
  const { query } = useRoute();
  const status = usePoll(
    (signal) => answer(api.GET('/v1/pushes/{push}', { params: { path: { push: id }, query: { app } }, signal })),
    [],
    1000,
  );
  const waveOf = status.data?.waveOf ?? '0';
  const own = waveOf === '0' ? id : waveOf;
  const data = own === id ? status.data : undefined;
  useEffect(() => {
    if (own !== id) location.replace(href(['pushes', own], query));
  }, [own]);

  return (
    <Page
      title={`Push ${id}`}
      parent={['Pushes', 'pushes']}
      badge={data && <Phase status={data} />}
      lead={
        data && (
          <>
            <span class="mono">{data.topic}</span> · accepted <Time ms={data.acceptedAtMs} />
          </>
        )
      }
      actions={data && <PushActions status={data} />}
    >
      <Loaded from={{ ...status, data }}>{(status) => <Details status={status} />}</Loaded>
    </Page>
  );
}

function Details({ status }: { status: Status }) {
  const { query } = useRoute();
  // The state that is shown stays while anybody is in it.
  const shown = useRef<Outcome>('pending');
  if (!amount(status, shown.current)) shown.current = BY_INTEREST.find((state) => amount(status, state)) ?? 'pending';
  const chosen = OUTCOMES_AND_MARKS.find((outcome) => outcome === query.state) ?? shown.current;

  return (
    <>
      <Release status={status} />
      <Card title={`Audience of ${plural(status.audience, 'terminal')}`}>
        <StateBar counts={status} large />
        <StateCounts
          counts={{ ...status, ...status.wake, 'handed-over': status.fallback?.handedOver }}
          chosen={chosen}
          onChoose={(state) => setQuery({ state, terminal: '' })}
        />
      </Card>
      <div class="columns">
        <Targets status={status} state={chosen} />
        <Breakdown status={status} />
        <Receipts status={status} />
        <Message status={status} />
      </div>
    </>
  );
}

function Message({ status }: { status: Status }) {
  const { may } = useSession();
  return (
    <Card title="Message">
      <Facts
        of={{
          Accepted: dateTime(status.acceptedAtMs),
          Expires: (
            <>
              {dateTime(status.expiresAtMs)}{' '}
              <span class="muted">
                (<Time ms={status.expiresAtMs} />)
              </span>
            </>
          ),
          Labels: Object.keys(status.labels).length > 0 && (
            <span class="chips">
              <Labels labels={status.labels} />
            </span>
          ),
          'Idempotency key': status.idempotencyKey && <span class="mono">{status.idempotencyKey}</span>,
        }}
      />
      {may.seePayloads && <Content push={status.push} />}
    </Card>
  );
}
