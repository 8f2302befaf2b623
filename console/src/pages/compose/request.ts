// Turns a draft into a request. Mistakes are thrown with the name of their field.

import type { Plan, PushNotification, PushRequest, PushText } from '../../api/types';
import { withBareTags } from '../../lib/audience';
import { parseDuration } from '../../lib/format';
import { CAMPAIGN, parseLabels } from '../../lib/labels';
import { languageName } from '../../lib/language';
import { INTERRUPTIONS, isTextMap, NOTIFICATION_TOPIC } from '../../lib/notification';
import { hasPlan, isLate, NO_TEXT, wakes, type Draft, type TextDraft, type WakeSupport } from './draft';

export function jsonProblem(text: string): string | undefined {
  try {
    JSON.parse(text);
  } catch (error) {
    return `The payload is not JSON: ${(error as Error).message}`;
  }
}

function parseData(text: string): Record<string, string> | undefined {
  const data: unknown = jsonProblem(text) ? undefined : JSON.parse(text);
  return isTextMap(data) ? data : undefined;
}

const parseBadge = (text: string): number | undefined => (/^\d{1,5}$/.test(text.trim()) ? Number(text) : undefined);

function platformFieldsOf(text: TextDraft, base: TextDraft): PushNotification {
  const actions = base.buttons.map(({ id, title, link }, index) => ({
    id: id.trim(),
    title: text.buttons[index]?.title || title,
    link: (text.buttons[index]?.link || link).trim(),
  }));
  return {
    badge: parseBadge(text.badge),
    sound: text.sound.trim() || undefined,
    channel: text.channel.trim() || undefined,
    thread: text.thread.trim() || undefined,
    interruption: INTERRUPTIONS.find(([level]) => level === text.interruption)?.[0],
    actions: actions.length ? actions : undefined,
  };
}

/** Never throws, because the preview shows unfinished texts too. */
export function textOf({ format, file, texts }: Draft, text: TextDraft): PushText {
  const { title, body, link, image, data, payload } = text;
  if (format === 'file') return { payload: file?.base64 };
  if (format !== 'notification') return { text: payload };
  const platform = platformFieldsOf(text, texts[0]!);
  return { notification: { title, body, link: link.trim(), image: image.trim(), data: parseData(data), ...platform } };
}

function problemOf({ format, file }: Draft, text: TextDraft): string | undefined {
  const { language, title, data, payload, badge, buttons } = text;
  if (format === 'file' && !file) return 'Choose a file.';
  if (format === 'json') return jsonProblem(payload);
  if (format !== 'notification') return undefined;
  if (!title.trim()) return 'The notification needs a title.';
  if (data.trim() && !parseData(data)) return 'Data must be a JSON object of strings, such as {"order": "7"}.';
  if (badge.trim() && parseBadge(badge) === undefined) return 'The badge must be a number from 0 to 99999.';
  if (!language && buttons.some(({ id, title }) => !id.trim() || !title.trim()))
    return 'Each button needs an id and a label.';
}

function contentOf(draft: Draft): PushRequest {
  const texts = draft.format === 'file' ? [NO_TEXT] : draft.texts;
  for (const text of texts) {
    const problem = problemOf(draft, text);
    if (problem) throw new Error(texts.length > 1 ? `${languageName(text.language)} text: ${problem}` : problem);
  }
  const copied = draft.properties?.contentType;
  const contentType = {
    notification: undefined,
    text: copied,
    json: 'application/json',
    file: draft.file?.type || copied,
  }[draft.format];
  return {
    ...textOf(draft, texts[0]!),
    texts: Object.fromEntries(texts.slice(1).map((text) => [text.language, textOf(draft, text)])),
    properties: contentType || draft.properties ? { ...draft.properties, contentType } : undefined,
  };
}

const milliseconds = (text: string, what: string): string => String(parseDuration(text, what));

function hundredths(share: string): number {
  if (!/^\d+(\.\d{1,2})?$/.test(share.trim()) || Number(share) > 100)
    throw new Error('Stages: a percentage must be a number from 0 to 100, with at most two decimals.');
  return Math.round(Number(share) * 100);
}

function paceOf(draft: Draft): Plan {
  switch (draft.pace) {
    case 'once':
      return {};
    case 'rate':
      return { perSecond: Number(draft.perSecond) };
    case 'over':
      return { overMs: milliseconds(draft.over, 'Spread over') };
    case 'stages': {
      const stages = draft.stages.map(({ upto, wait, deliveredMin }) => ({
        upto: hundredths(upto),
        waitMs: milliseconds(wait, 'Stages'),
        deliveredMin: hundredths(deliveredMin),
      }));
      const onLow = draft.halt ? 'HALT' : 'HOLD';
      return { stages: { stages: [...stages, { upto: 10_000 }], onLow, countOffline: draft.countOffline } };
    }
  }
}

function startOf({ start, at, ifPast, pace }: Draft): Plan {
  if (start === 'now') return {};
  if (Number.isNaN(Date.parse(at))) throw new Error('Schedule: enter a date and time.');
  if (start === 'at') return { at: new Date(at).toISOString() };
  if (pace === 'stages') throw new Error('Stages cannot be combined with local time. Choose another pace.');
  return { atLocal: at, ifPast };
}

const wakeOf = ({ wakeForm, wakeGrace, wakePlaceholder, wakeOverrides }: Draft): PushRequest['wake'] => ({
  form: wakeForm,
  graceMs: wakeGrace.trim() ? milliseconds(wakeGrace, 'Grace period') : undefined,
  placeholder: wakePlaceholder.trim(),
  overrides: wakeOverrides,
});

/** What a terminal gets, without whom it is for and when. */
export function messageOf(draft: Draft, support: WakeSupport): PushRequest {
  const ttlMs = draft.ttl.trim() ? parseDuration(draft.ttl, 'Time to live') : undefined;
  return {
    topic: topicOf(draft),
    ...contentOf(draft),
    ...(draft.template && { template: true }),
    qos: Number(draft.qos),
    priority: draft.urgent ? 'URGENT' : 'NORMAL',
    ...(ttlMs === 0 ? { nowOrNever: true } : ttlMs && { ttlMs: String(ttlMs) }),
    // Without `noWake`, the app's default could wake after all.
    ...(wakes(draft, support) ? { wake: wakeOf(draft) } : support.canDecline && { noWake: true }),
  };
}

export const topicOf = ({ topic, format }: Draft): string =>
  topic.trim() || (format === 'notification' ? NOTIFICATION_TOPIC : '');

function labelsOf(draft: Draft): Record<string, string> {
  const labels = parseLabels(draft.labels);
  const campaign = draft.campaign.trim();
  if (campaign && CAMPAIGN in labels)
    throw new Error('Labels: the campaign is already named in its own field. Remove one of the two.');
  return campaign ? { [CAMPAIGN]: campaign, ...labels } : labels;
}

export function requestOf(draft: Draft, support: WakeSupport): PushRequest {
  const { ignoreOptOut, enough, waitForDevice, unlessOpened, unlessDisplayed, includeNative } = draft;
  return {
    ...messageOf(draft, support),
    audience: { expression: withBareTags(draft.audience.trim()) },
    lateAudience: isLate(draft),
    category: draft.category.trim(),
    labels: labelsOf(draft),
    variants: draft.variants,
    collapseKey: draft.collapseKey.trim(),
    ignoreOptOut,
    enough,
    waitForDevice,
    ...(hasPlan(draft) && { release: { ...startOf(draft), ...paceOf(draft) } }),
    ...(draft.fallback && {
      fallback: {
        afterMs: milliseconds(draft.fallbackAfter, 'Hand over after'),
        unlessOpened,
        unlessDisplayed,
        includeNative,
      },
    }),
  };
}
