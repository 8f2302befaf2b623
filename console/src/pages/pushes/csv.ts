// The same columns as in node/src/cli/commands/lists.rs.

import type { FunnelRow, ListedCampaign, ListedPush, Status } from '../../api/types';
import { csvTime, snakeCase, type CsvColumn } from '../../lib/csv';
import { paceInWords, startInWords } from '../../lib/plan';
import { phaseOf } from '../../lib/states';

const COUNTS = [
  'audience',
  'pending',
  'delivered',
  'sent',
  'expired',
  'cancelled',
  'collapsed',
  'dropped',
  'displayed',
  'opened',
] as const;

const ofStatus = (...names: (keyof Status)[]): CsvColumn<ListedPush>[] =>
  names.map((name) => [snakeCase(name), ({ status }) => status[name]]);

export const PUSH_COLUMNS: CsvColumn<ListedPush>[] = [
  ...ofStatus('push'),
  ['accepted_at', ({ status }) => csvTime(status.acceptedAtMs)],
  ...ofStatus('sender', 'to', 'toCut'),
  ['text', ({ preview }) => preview],
  ...ofStatus('topic', 'labels', 'category'),
  ['priority', ({ status }) => status.priority.toLowerCase()],
  ...ofStatus('collapseKey'),
  ['plan', ({ status: { plan } }) => [plan?.at || startInWords(plan), paceInWords(plan)].filter(Boolean)],
  ['phase', ({ status }) => phaseOf(status).word.toLowerCase()],
  ['next_at', ({ status }) => csvTime(status.release?.nextAtMs)],
  ['expires_at', ({ status }) => csvTime(status.expiresAtMs)],
  ...ofStatus('audienceUnknown', ...COUNTS, 'recalled', 'idempotencyKey', 'fromTerminal'),
  ['terminal_state', ({ state }) => (state === 'TARGET_STATE_UNSPECIFIED' ? '' : state.toLowerCase())],
];

export const CAMPAIGN_COLUMNS: CsvColumn<ListedCampaign>[] = [
  'label',
  ['pushes', ({ totals }) => totals.pushes],
  ['unsettled', ({ totals }) => totals.unsettled],
  ['newest_push', ({ newest }) => newest?.status.push],
  ['accepted_at', ({ newest }) => csvTime(newest?.status.acceptedAtMs)],
  ['sender', ({ newest }) => newest?.status.sender],
  ['to', ({ newest }) => newest?.status.to],
  ['to_cut', ({ newest }) => newest?.status.toCut],
  ['text', ({ newest }) => newest?.preview],
  ['audience_unknown', ({ totals }) => totals.status.audienceUnknown],
  ...COUNTS.map((name): CsvColumn<ListedCampaign> => [name, ({ totals }) => totals.status[name]]),
];

export const FUNNEL_COLUMNS: CsvColumn<FunnelRow>[] = ['name', ...COUNTS, 'openRate'];
