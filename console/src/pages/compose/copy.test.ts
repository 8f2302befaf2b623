import { expect, test } from 'vitest';
import type { Plan, PushContent, Status } from '../../api/types';
import { NOTIFICATION_TYPE } from '../../lib/notification';
import { copyOf } from './copy';
import type { Draft } from './draft';
import { requestOf } from './request';

function copy(status: object, content: object = {}): Draft {
  const plain = { to: 'all', topic: 't', category: '', collapseKey: '', labels: {} };
  return copyOf(
    { ...plain, ...status } as Status,
    { payload: btoa('hi'), texts: {}, qos: 1, ...content } as PushContent,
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
    wake: { form: 'SIGNAL', graceMs: '0', placeholder: 'News' },
    fallback: { afterMs: '60000', unlessOpened: true },
  };
  const shared = {
    category: 'c',
    collapseKey: 'k',
    priority: 'URGENT',
    enough: 'ENOUGH_OPENED',
    labels: { a: 'b, c' },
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
