import { expect, test } from 'vitest';
import { parseNotification } from './notification';

test.each(['', 'null', '[]', '{"title":{}}', '{"title":"a","data":{"n":1}}', '{"title":"a","sound":"b"}'])(
  '%j is not taken for a notification',
  (json) => expect(parseNotification(json)).toBeUndefined(),
);
