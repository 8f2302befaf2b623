import { expect, test, vi } from 'vitest';
import { untilUndisturbed } from './edit';
import { ApiError } from './refusal';

const CHANGED = new ApiError('changed', 'SETTINGS_CHANGED', 400);

test('an edit is checked again after a concurrent change, and its own failure ends it', async () => {
  const edit = vi.fn().mockRejectedValueOnce(CHANGED).mockRejectedValueOnce(new Error('differs'));
  await expect(untilUndisturbed(edit)).rejects.toThrow('differs');
  expect(edit).toHaveBeenCalledTimes(2);
});

test('an edit gives up if the settings never rest', async () => {
  await expect(untilUndisturbed(() => Promise.reject(CHANGED))).rejects.toThrow('Nothing was saved');
});
