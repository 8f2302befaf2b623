import { expect, test } from 'vitest';
import { recallInWords } from './recall';

test('a recall promises to remove notifications only from level 8', () => {
  expect(recallInWords('3', 8)).toContain('remove');
  for (const level of [0, 7]) expect(recallInWords('3', level)).toContain('(3) stay');
});
