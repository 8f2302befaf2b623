// Turns a stored push back into a draft.

import type { Plan, PushContent, PushNotification, PushText, Status } from '../../api/types';
import { fromBase64 } from '../../lib/bytes';
import { byLanguage, decodeContent } from '../../lib/content';
import { formatDuration, MINUTE } from '../../lib/format';
import { CAMPAIGN, formatLabels } from '../../lib/labels';
import { propertiesInWords } from '../../lib/options';
import { EMPTY, NO_TEXT, type Draft, type TextDraft } from './draft';

/** A translation leaves out what it shares with `base`, so that it follows a change of the default link. */
function textDraft(language: string, { notification, text = '' }: PushText, base?: PushNotification): TextDraft {
  if (!notification) return { ...NO_TEXT, language, payload: text };
  const { title = '', body = '', data = {}, actions = [] } = notification;
  const unlessShared = (value: string | number = '', shared?: string | number) =>
    value === shared ? '' : String(value);
  const own = (name: 'link' | 'image' | 'badge' | 'sound' | 'channel' | 'thread' | 'interruption') =>
    unlessShared(notification[name], base?.[name]);
  const ownData = Object.entries(data).filter(([key, value]) => value !== base?.data?.[key]);
  return {
    ...NO_TEXT,
    language,
    title,
    body,
    link: own('link'),
    image: own('image'),
    data: ownData.length ? JSON.stringify(Object.fromEntries(ownData)) : '',
    badge: own('badge'),
    sound: own('sound'),
    channel: own('channel'),
    thread: own('thread'),
    interruption: own('interruption'),
    buttons: actions.map(({ id = '', title, link }, index) => ({
      id,
      title: unlessShared(title, base?.actions?.[index]?.title),
      link: unlessShared(link, base?.actions?.[index]?.link),
    })),
  };
}

function contentDraft(content: PushContent): Partial<Draft> {
  const message = decodeContent(content);
  const { notification, payload } = message;
  const texts = byLanguage(message);
  if (texts.length > 1 && texts.some(([, text]) => text.payload || !text.notification !== !notification))
    throw new Error('The console can copy translations only if all are notifications, or all are text. Use the API.');

  const { contentType, ...others }: NonNullable<Draft['properties']> = content.properties ?? {};
  const format = notification
    ? 'notification'
    : payload
      ? 'file'
      : contentType === 'application/json'
        ? 'json'
        : 'text';
  const properties = format === 'text' ? content.properties : others;
  return {
    format,
    texts: texts.map(([language, text]) => textDraft(language, text, language ? notification : undefined)),
    file: payload
      ? { name: 'Copied payload', type: contentType ?? '', size: fromBase64(payload).length, base64: payload }
      : undefined,
    properties: propertiesInWords(properties) ? properties : undefined,
    qos: String(content.qos),
    template: content.template,
    variants: message.variants?.length ? message.variants : undefined,
  };
}

function startDraft({ at, atLocal, ifPast = EMPTY.ifPast }: Plan): Partial<Draft> {
  const forInput = (time: string): string => time.slice(0, 19).replace(/(T\d\d:\d\d):00$/, '$1');
  if (atLocal) return { start: 'local', at: forInput(atLocal), ifPast };
  if (!at) return {};
  const inBrowserZone = new Date(Date.parse(at) - new Date(at).getTimezoneOffset() * MINUTE);
  return { start: 'at', at: forInput(inBrowserZone.toISOString()) };
}

function paceDraft({ perSecond, overMs, stages }: Plan): Partial<Draft> {
  if (perSecond) return { pace: 'rate', perSecond: String(perSecond) };
  if (overMs) return { pace: 'over', over: formatDuration(overMs) };
  if (!stages?.stages || stages.stages.length < 2) return {};
  return {
    pace: 'stages',
    stages: stages.stages.slice(0, -1).map(({ upto = 0, waitMs = 0, deliveredMin = 0 }) => ({
      upto: String(upto / 100),
      wait: formatDuration(waitMs),
      deliveredMin: String(deliveredMin / 100),
    })),
    halt: stages.onLow === 'HALT',
    countOffline: !!stages.countOffline,
  };
}

export function labelsDraft({ [CAMPAIGN]: campaign = '', ...others }: Record<string, string>): Partial<Draft> {
  return { campaign, labels: formatLabels(others) };
}

/** What a reminder inherits. Without the category, it would reach those who have opted out since. */
export function reminderOf({ topic, category, labels, enough, options }: Status): Draft {
  const wake = options?.wake;
  return {
    ...EMPTY,
    topic,
    category,
    enough,
    ...labelsDraft(labels),
    wake: options && !!wake,
    ...(wake && {
      wakeForm: wake.form,
      wakeGrace: formatDuration(wake.graceMs),
      wakePlaceholder: wake.placeholder,
      wakeOverrides: wake.overrides,
    }),
  };
}

export function copyOf(status: Status, content: PushContent): Draft {
  const { options, plan } = status;
  const fallback = options?.fallback;
  return {
    ...reminderOf(status),
    ...contentDraft(content),
    // The beginning of an expression may select far more terminals than the whole.
    audience: status.toCut ? '' : status.to,
    collapseKey: status.collapseKey,
    urgent: status.priority === 'URGENT',
    waitForDevice: !!options?.waitForDevice,
    ...(plan && { ...startDraft(plan), ...paceDraft(plan), late: options?.lateAudience }),
    ...(options && { ttl: formatDuration(options.nowOrNever ? 0 : options.ttlMs), ignoreOptOut: options.ignoreOptOut }),
    ...(fallback && {
      fallback: true,
      fallbackAfter: formatDuration(fallback.afterMs),
      unlessOpened: fallback.unlessOpened,
      unlessDisplayed: fallback.unlessDisplayed,
      includeNative: fallback.includeNative,
    }),
  };
}
