import { useEffect, useRef } from 'preact/hooks';
import { lastSent, pushStatus, readFunnel } from '../../api/pushes';
import type { Status } from '../../api/types';
import { count, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { href, setQuery, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { amount, OUTCOMES_AND_MARKS, type Outcome } from '../../lib/states';
import { useStore } from '../../lib/store';
import { visible } from '../../lib/text';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Literal, Time } from '../../ui/marks';
import { Loaded, Warnings } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { StateBar, StateCounts } from '../../ui/StateBar';
import { Breakdown } from './Breakdown';
import { Content, useContent } from './Content';
import { Funnel, openRateOf } from './Funnel';
import { Phase } from './parts';
import { PushActions } from './PushActions';
import { Receipts } from './Receipts';
import { Release } from './Release';
import { Sending } from './Sending';
import { Targets } from './Targets';

/** Those who lack a push are shown first. */
const BY_INTEREST: Outcome[] = ['pending', 'dropped', 'expired', 'cancelled', 'collapsed', 'delivered', 'sent'];

const HEADING_CHARS_MAX = 80;

function shortened(title: string): string {
  const chars = [...title];
  return chars.length > HEADING_CHARS_MAX ? `${chars.slice(0, HEADING_CHARS_MAX).join('')}…` : title;
}

export function Push({ id }: { id: string }) {
  const { app, may } = useSession();
  const { query } = useRoute();
  const status = usePoll((signal) => pushStatus(app, id, signal), [], 1000);
  const content = useContent(id);
  const message = content.data?.message;
  const heading = shortened(message?.notification?.title?.trim() ?? '');
  const sent = useStore(lastSent);
  const waveOf = status.data?.waveOf ?? '0';
  const own = waveOf === '0' ? id : waveOf;
  const data = own === id ? status.data : undefined;
  useEffect(() => {
    if (own !== id) location.replace(href(['pushes', own], query));
  }, [own]);

  return (
    <Page
      title={heading || `Push ${id}`}
      parent={['Pushes', 'pushes']}
      badge={data && <Phase status={data} />}
      lead={
        data && (
          <>
            {heading && `Push ${id} · `}
            <Literal text={data.topic} /> · accepted <Time ms={data.acceptedAtMs} />
          </>
        )
      }
      actions={data && <PushActions status={data} />}
    >
      {sent.push === id && <Warnings texts={sent.warnings} />}
      <Loaded from={{ ...status, data }}>
        {(status) => (
          <>
            <Release status={status} />
            {may.seePayloads && <Content from={content} />}
            {!status.audienceUnknown && <Outcomes status={status} hasVariants={!!message?.variants?.length} />}
            <div class="columns">
              <Sending status={status} />
              {!status.audienceUnknown && <Receipts status={status} />}
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Outcomes({ status, hasVariants }: { status: Status; hasVariants: boolean }) {
  const { app } = useSession();
  const { query } = useRoute();
  // The state that is shown stays while anybody is in it.
  const shown = useRef<Outcome>('pending');
  if (!amount(status, shown.current)) shown.current = BY_INTEREST.find((state) => amount(status, state)) ?? 'pending';
  const chosen = OUTCOMES_AND_MARKS.find((outcome) => outcome === query.state) ?? shown.current;
  const isOpened = status.opened !== '0';
  const openRate = usePoll(
    async (signal) => (isOpened ? openRateOf((await readFunnel({ app, push: status.push }, signal)).total) : undefined),
    [isOpened],
    3000,
  ).data;
  const clicks = Object.entries(status.clicked).sort();

  return (
    <>
      <Card title={`Audience of ${plural(status.audience, 'terminal')}`}>
        <StateBar counts={status} large />
        <StateCounts
          counts={{ ...status, ...status.wake, 'handed-over': status.fallback?.handedOver }}
          openRate={openRate}
          chosen={chosen}
          onChoose={(state) => setQuery({ state, terminal: '' })}
        />
      </Card>
      <div class="columns">
        <Targets status={status} state={chosen} />
        <Breakdown status={status} />
      </div>
      <Funnel of={{ push: status.push }} first={hasVariants ? 'variant' : 'channel'} />
      {clicks.length > 0 && (
        <Card title="Clicks by button">
          <Facts of={Object.fromEntries(clicks.map(([button, n]) => [visible(button), count(n)]))} />
        </Card>
      )}
    </>
  );
}
