import { expect, test } from 'vitest';
import { parseNotification } from './notification';

test.each([
  '',
  'null',
  '[]',
  '{"title":{}}',
  '{"title":"a","data":{"n":1}}',
  '{"title":"a","colour":"b"}',
  '{"title":"a","badge":"1"}',
  '{"title":"a","interruption":"loud"}',
  '{"title":"a","actions":[{"id":"b","title":{}}]}',
  '{"title":"a","actions":"b"}',
])('%j is not taken for a notification', (json) => expect(parseNotification(json)).toBeUndefined());
