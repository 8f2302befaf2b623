import type { components } from './schema';

type Schemas = components['schemas'];

type MayBeAbsent =
  | 'acknowledgedP50Ms'
  | 'acknowledgedP99Ms'
  | 'contentType'
  | 'disk'
  | 'drains'
  | 'fallback'
  | 'lastConnection'
  | 'lastRefusal'
  | 'leader'
  | 'newest'
  | 'openRate'
  | 'options'
  | 'overrides'
  | 'plan'
  | 'properties'
  | 'rebalance'
  | 'release'
  | 'report'
  | 'sending'
  | 'wake'
  | 'wakeAddress';

/** The schema calls every field optional, as it is in requests. Answers have all but these few. */
export type Answer<T> = T extends (infer Item)[]
  ? Answer<Item>[]
  : T extends object
    ? { [K in keyof T as Exclude<K, MayBeAbsent>]-?: Answer<Exclude<T[K], undefined>> } & {
        [K in keyof T as Extract<K, MayBeAbsent>]?: Answer<T[K]>;
      }
    : T;

export type App = Answer<Schemas['App']>;
export type AppOverview = Answer<Schemas['OverviewResponse']>;
export type AuditRecord = Answer<Schemas['AuditRecord']>;
export type BridgeStatus = Answer<Schemas['BridgeStatus']>;
export type Caller = Answer<Schemas['CallerResponse']>;
export type ClusterStatus = Answer<Schemas['ClusterStatusResponse']>;
export type DryRun = Answer<Schemas['DryRunResponse']>;
export type Finding = Answer<Schemas['Finding']>;
export type FunnelRow = Answer<Schemas['FunnelRow']>;
export type History = Answer<Schemas['HistoryResponse']>;
export type HistoryPoint = Answer<Schemas['HistoryPoint']>;
export type ListedAlias = Answer<Schemas['ListedAlias']>;
export type ListedCampaign = Answer<Schemas['ListedCampaign']>;
export type ListedPush = Answer<Schemas['ListedPush']>;
export type ListedRetained = Answer<Schemas['ListedRetained']>;
export type ListedSubscriber = Answer<Schemas['ListedSubscriber']>;
export type LoginTest = Answer<Schemas['TestLoginResponse']>;
export type NodeReport = Answer<Schemas['NodeReport']>;
export type NodeStatus = Answer<Schemas['NodeStatus']>;
export type PasswordUser = Answer<Schemas['User']>;
export type PushContent = Answer<Schemas['PushContent']>;
export type SavedAudience = Answer<Schemas['SavedAudience']>;
export type Status = Answer<Schemas['StatusResponse']>;
export type StreamedEvent = Answer<Schemas['Event']>;
export type Terminal = Answer<Schemas['Terminal']>;
export type TimelinePoint = Answer<Schemas['TimelinePoint']>;
export type Token = Answer<Schemas['Token']>;
export type TraceEvent = Answer<Schemas['TraceEvent']>;
export type UserRecord = Answer<Schemas['UserRecord']>;
export type WakeService = Answer<Schemas['WakeService']>;
export type Webhook = Answer<Schemas['Webhook']>;

export type DryRunRequest = Schemas['DryRunRequest'];
export type LoginStep = Schemas['Login'];
export type Plan = Schemas['Release'];
export type PushNotification = Schemas['Notification'];
export type PushRequest = Schemas['PushRequest'];
export type PushText = Schemas['Text'];
export type Quotas = Schemas['Quotas'];
export type Refusal = Schemas['Error'];
export type Variant = Schemas['Variant'];
export type WakeOverrides = Schemas['WakeOverrides'];
export type WakeForm = NonNullable<Schemas['WakeOptions']['form']>;
