import type { Plan, PushRequest, Variant, WakeForm, WakeOverrides } from '../../api/types';
import { dependsOnStatus, namesUser, usesTopic } from '../../lib/audience';

export interface StageDraft {
  upto: string;
  wait: string;
  deliveredMin: string;
}

export type ButtonDraft = Record<'id' | 'title' | 'link', string>;

export const NO_BUTTON: ButtonDraft = { id: '', title: '', link: '' };

/** The message in one language: the fields of a notification, or `payload` in the other formats. */
export type TextDraft = typeof NO_TEXT;

/** The form of Compose, as typed. */
export interface Draft {
  /** The scheduled push that this one replaces, if any. */
  replaces: string;
  audience: string;
  /** Undefined until the user chooses: see `isLate`. */
  late?: boolean;
  topic: string;
  format: 'notification' | 'text' | 'json' | 'file';
  /** The first is the default, and its language is empty. */
  texts: TextDraft[];
  file?: { name: string; type: string; size: number; base64: string };
  /** MQTT properties that were copied from another push. */
  properties?: PushRequest['properties'];
  /** The texts are filled from each terminal's tags. */
  template: boolean;
  /** Copied from another push. */
  variants?: Variant[];
  category: string;
  /** The value of the label `campaign`. */
  campaign: string;
  labels: string;
  ttl: string;
  qos: string;
  collapseKey: string;
  urgent: boolean;
  ignoreOptOut: boolean;
  enough: NonNullable<PushRequest['enough']>;
  waitForDevice: boolean;
  start: 'now' | 'at' | 'local';
  /** A time without a zone: the browser's with `at`, and each terminal's with `local`. */
  at: string;
  ifPast: NonNullable<Plan['ifPast']>;
  pace: 'once' | 'rate' | 'over' | 'stages';
  perSecond: string;
  over: string;
  /** Without the last one, which is everyone. */
  stages: StageDraft[];
  halt: boolean;
  countOffline: boolean;
  /** Undefined until the user chooses: see `wakes`. */
  wake?: boolean;
  wakeForm: WakeForm;
  wakeGrace: string;
  wakePlaceholder: string;
  /** Copied from another push. */
  wakeOverrides?: WakeOverrides;
  fallback: boolean;
  fallbackAfter: string;
  unlessOpened: boolean;
  unlessDisplayed: boolean;
  includeNative: boolean;
}

export const NO_TEXT = {
  language: '',
  title: '',
  body: '',
  link: '',
  image: '',
  data: '',
  payload: '',
  badge: '',
  sound: '',
  channel: '',
  thread: '',
  interruption: '',
  buttons: [] as ButtonDraft[],
};

export const EMPTY: Draft = {
  replaces: '',
  audience: '',
  topic: '',
  format: 'notification',
  texts: [NO_TEXT],
  template: false,
  category: '',
  campaign: '',
  labels: '',
  ttl: '',
  qos: '1',
  collapseKey: '',
  urgent: false,
  ignoreOptOut: false,
  enough: 'ENOUGH_UNSPECIFIED',
  waitForDevice: false,
  start: 'now',
  at: '',
  ifPast: 'IF_PAST_SEND',
  pace: 'once',
  perSecond: '500',
  over: '1h',
  stages: [{ upto: '5', wait: '10m', deliveredMin: '90' }],
  halt: false,
  countOffline: false,
  wakeForm: 'SEALED',
  wakeGrace: '',
  wakePlaceholder: '',
  fallback: false,
  fallbackAfter: '15m',
  unlessOpened: false,
  unlessDisplayed: false,
  includeNative: false,
};

/** Gives a stored draft the fields that were added since. */
export function completed(stored: Partial<Draft>): Draft {
  const draft = { ...EMPTY, ...stored };
  return { ...draft, texts: draft.texts.map((text) => ({ ...NO_TEXT, ...text })) };
}

export type Edit = { draft: Draft; edit: (changes: Partial<Draft>) => void };

type FieldOf<Value> = { [Name in keyof Draft]-?: Draft[Name] extends Value ? Name : never }[keyof Draft];

/** The properties that tie a control to a field of the draft. */
export const bindings = ({ draft, edit }: Edit) => ({
  field: (name: FieldOf<string>) => ({ value: draft[name], onValue: (value: string) => edit({ [name]: value }) }),
  flag: (name: FieldOf<boolean>) => ({ checked: draft[name], onValue: (value: boolean) => edit({ [name]: value }) }),
});

export const isBlank = (draft: Draft): boolean => JSON.stringify(draft) === JSON.stringify(EMPTY);

export const hasPlan = ({ start, pace }: Draft): boolean => start !== 'now' || pace !== 'once';

/** Whether the cluster selects the recipients when the push goes out, whatever the user chooses. */
export const mustBeLate = ({ waitForDevice, audience }: Draft): boolean => waitForDevice || namesUser(audience);

/** By default, a scheduled reminder is evaluated when it goes out, to spare those who open in the meantime. */
export const isLate = (draft: Draft): boolean =>
  hasPlan(draft) && (mustBeLate(draft) || (draft.late ?? (draft.start !== 'now' && dependsOnStatus(draft.audience))));

/** What the app and its cluster can do. */
export interface WakeSupport {
  hasService: boolean;
  /** Whether a request may have `noWake`. */
  canDecline: boolean;
}

/** Whether the draft is a notification for which the cluster would accept a wake. */
export const couldWake = ({ format, qos, ttl, audience }: Draft, { hasService }: WakeSupport): boolean =>
  hasService && format === 'notification' && qos !== '0' && !/^[\s0]*0[a-z\s]*$/.test(ttl) && !usesTopic(audience);

export const wakes = (draft: Draft, support: WakeSupport): boolean => draft.wake ?? couldWake(draft, support);
