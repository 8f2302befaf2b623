import { answer, api } from '../../api/client';
import { unlessZero, type ReadPage } from '../../api/pages';
import { readFunnel } from '../../api/pushes';
import type { ListedCampaign } from '../../api/types';
import { count } from '../../lib/format';
import { usePoll, type Polled } from '../../lib/poll';
import { href, useRoute } from '../../lib/router';
import { useSession } from '../../lib/session';
import { sizeOf } from '../../lib/states';
import { visible } from '../../lib/text';
import { Export } from '../../ui/Export';
import { Field } from '../../ui/Field';
import { Filters } from '../../ui/Filters';
import { Badge } from '../../ui/marks';
import { Failure, Loaded } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { Pager, usePages } from '../../ui/Pager';
import { StateBar } from '../../ui/StateBar';
import { Table } from '../../ui/Table';
import { CAMPAIGN_COLUMNS } from './csv';
import { openRateOf } from './Funnel';
import { Phase, Sent } from './parts';

const PAGE = 15;

/** The list's totals count a terminal once per push, so a reminder would lower a rate computed from them. */
function useOpenRates(campaigns: ListedCampaign[]): Polled<Map<string, string>> {
  const { app } = useSession();
  const labels = campaigns.filter(({ totals }) => totals.status.opened !== '0').map(({ label }) => label);
  return usePoll(
    async (signal) => {
      const rates = new Map<string, string>();
      for (const label of labels) rates.set(label, openRateOf((await readFunnel({ app, label }, signal)).total));
      return rates;
    },
    labels.sort(),
    15_000,
  );
}

function summaryOf({ newest, totals }: ListedCampaign): string {
  if (newest) return newest.preview || visible(newest.status.topic);
  return totals.purgedPushes === totals.pushes ? 'Only its totals are left.' : 'Its newest push is no longer stored.';
}

export function Campaigns() {
  const { app } = useSession();
  const { key } = useRoute().query;
  const read: ReadPage<ListedCampaign> = async (before, signal, limit) => {
    const { campaigns, next } = await answer(
      api.GET('/v1/campaigns', { params: { query: { app, key, before, limit } }, signal }),
    );
    return { rows: campaigns, next: unlessZero(next) };
  };
  const pages = usePages([key]);
  const list = usePoll((signal) => read(pages.cursor, signal, PAGE), [key, pages.cursor], 5000);
  const rates = useOpenRates(list.data?.rows ?? []);

  return (
    <Page
      title="Campaigns"
      lead="Pushes with the same label form a campaign. The one with the newest push is first."
      actions={<Export name="campaigns" columns={CAMPAIGN_COLUMNS} from={read} />}
    >
      <Filters names={['key']}>
        {({ typed }) => <Field label="Label key" placeholder="campaign" {...typed('key')} />}
      </Filters>
      <div class="card">
        <Failure error={list.error ? undefined : rates.error} />
        <Loaded from={list}>
          {({ rows, next }) => (
            <Table
              label="Campaigns"
              rows={rows}
              rowKey={({ label }) => label}
              empty={
                next
                  ? 'None found yet. The next page searches further back.'
                  : 'No campaign was found. To start one, name it when you compose a push.'
              }
              columns={[
                {
                  head: 'Campaign',
                  cell: (campaign) => (
                    <div class="summary">
                      <a class="id" href={href(['campaigns', campaign.label])}>
                        {visible(campaign.label)}
                      </a>
                      <small>
                        <bdi>{summaryOf(campaign)}</bdi>
                      </small>
                    </div>
                  ),
                },
                {
                  head: 'Newest push',
                  class: 'tight',
                  cell: ({ newest }) =>
                    newest ? <Phase status={newest.status} /> : <Badge tone="plain">Not stored</Badge>,
                },
                { head: 'Pushes', class: 'number roomy', cell: ({ totals }) => count(totals.pushes) },
                { head: 'States', class: 'bar short roomy', cell: ({ totals }) => <StateBar counts={totals.status} /> },
                { head: 'Addressed', class: 'number wide', cell: ({ totals }) => sizeOf(totals.status) },
                { head: 'Open rate', class: 'number', cell: ({ label }) => rates.data?.get(label) ?? '–' },
                {
                  head: 'Start',
                  class: 'number wide',
                  cell: ({ newest, totals }) => <Sent status={newest?.status ?? totals.status} />,
                },
              ]}
            />
          )}
        </Loaded>
        <Pager pages={pages} next={list.data?.next} />
      </div>
    </Page>
  );
}
