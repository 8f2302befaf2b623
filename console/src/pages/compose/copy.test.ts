import { expect, test } from 'vitest';
import type { Plan, PushContent, Status } from '../../api/types';
import { NOTIFICATION_TYPE } from '../../lib/notification';
import { copyOf } from './copy';
import type { Draft } from './draft';
import * as request from './request';

const requestOf = (draft: Draft) => request.requestOf(draft, { hasService: true, canDecline: true });

function copy(status: object, content: object = {}): Draft {
  const plain = { to: 'all', topic: 't', category: '', collapseKey: '', labels: {} };
  return copyOf(
    { ...plain, ...status } as Status,
    { payload: btoa('hi'), texts: {}, qos: 1, variants: [], ...content } as unknown as PushContent,
  );
}

test.each<Plan>([
  { at: '2030-07-01T07:00:30.000Z', perSecond: 7 },
  { atLocal: '2030-01-01T09:00', ifPast: 'IF_PAST_SKIP', overMs: '5400001' },
  {
    stages: {
      stages: [{ upto: 29, waitMs: '1000', deliveredMin: 9050 }, { upto: 10_000 }],
      onLow: 'HALT',
      countOffline: true,
    },
  },
])('a copy keeps the plan %j and all options', (plan) => {
  const options = {
    ttlMs: '90000000',
    ignoreOptOut: true,
    lateAudience: true,
    waitForDevice: true,
    wake: { form: 'SIGNAL', graceMs: '0', placeholder: 'News', overrides: { fcm: '{"a":1}' } },
    fallback: { afterMs: '60000', unlessOpened: false, unlessDisplayed: true, includeNative: true },
  };
  const shared = {
    category: 'c',
    collapseKey: 'k',
    priority: 'URGENT',
    enough: 'ENOUGH_OPENED',
    labels: { a: 'b, c', campaign: 'new year' },
  };
  expect(requestOf(copy({ ...shared, plan, options }))).toMatchObject({ ...shared, ...options, release: plan });
});

test('an audience that was cut is not copied', () => expect(copy({ toCut: true }).audience).toBe(''));

test('a binary payload keeps its bytes and properties', () => {
  const content = { payload: 'AP8=', properties: { contentType: 'a/b', responseTopic: 'back' } };
  expect(requestOf(copy({}, content))).toMatchObject(content);
});

test('binary translations are refused rather than lost', () =>
  expect(() => copy({}, { texts: { es: { payload: 'AP8=' } } })).toThrow(/translations/));

test('a copied translation still follows the default link', () => {
  const payload = btoa('{"title":"a","link":"app://b","data":{"c":"d"}}');
  const { texts } = copy({}, { payload, texts: { es: { payload } }, properties: { contentType: NOTIFICATION_TYPE } });
  expect(texts).toMatchObject([
    { link: 'app://b', data: '{"c":"d"}' },
    { language: 'es', link: '', data: '' },
  ]);
});

const stored = (notification: object) => ({ payload: btoa(JSON.stringify(notification)) });
const properties = { contentType: NOTIFICATION_TYPE };

test('a copy keeps the platform fields of each language', () => {
  const shared = { title: 'a', badge: 0, sound: 'none', channel: 'door', thread: 'front' };
  const actions = [{ id: 'open', title: 'Open', link: 'home://door' }];
  const spanish = { sound: 'timbre.caf', actions: [{ ...actions[0], title: 'Abrir' }] };
  const all = { ...shared, actions, interruption: 'time-sensitive' };
  const { notification, texts } = requestOf(
    copy({}, { ...stored(all), texts: { es: stored({ ...all, ...spanish }) }, properties }),
  );
  expect(notification).toMatchObject({ ...shared, actions, interruption: 'INTERRUPTION_TIME_SENSITIVE' });
  expect(texts?.es?.notification).toMatchObject({ ...spanish, badge: undefined, interruption: undefined });
});

test('a copy of a notification that did not wake does not wake', () =>
  expect(requestOf(copy({ options: { ttlMs: '1000' } }, { ...stored({ title: 'a' }), properties })).noWake).toBe(true));

test('a copy keeps a fallback that waits for an opening', () =>
  expect(
    requestOf(copy({ options: { ttlMs: '1000', fallback: { afterMs: '1000', unlessOpened: true } } })).fallback
      ?.unlessOpened,
  ).toBe(true));

test('a copy stays a template, and keeps its variants', () => {
  const variants = [
    { name: 'a', percent: 45, texts: {} },
    { name: 'b', percent: 45, text: stored({ title: 'B' }), texts: { es: stored({ title: 'Be' }) } },
    { name: 'none', percent: 10, holdout: true, texts: {} },
  ];
  expect(requestOf(copy({}, { ...stored({ title: '{{a}}' }), properties, template: true, variants }))).toMatchObject({
    template: true,
    variants: [
      { name: 'a', percent: 45 },
      { text: { notification: { title: 'B' } }, texts: { es: { notification: { title: 'Be' } } } },
      { holdout: true },
    ],
  });
});
