import { expect, test } from 'vitest';
import { refusalOf } from './refusal';

test('a field is named as the forms do', () => {
  const named = (field: string) =>
    refusalOf(400, {
      error: { code: 'INVALID_ARGUMENT', reason: 'R', message: `${field}: a_b[0]`, metadata: { field } },
    }).message;
  expect(['audience.expression', 'labels[0]', 'collapse_key'].map(named)).toEqual([
    'audience: a_b[0]',
    'labels: a_b[0]',
    'collapse key: a_b[0]',
  ]);
});

test("a 401 that is not the API's is blamed on a proxy", () => expect(refusalOf(401, null).message).toMatch(/proxy/));
