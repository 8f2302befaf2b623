import { ApiError } from './refusal';

const ATTEMPTS = 5;

/**
 * Runs `edit`, which reads and checks settings, and then changes them under a condition from before that read.
 * The cluster refuses the change after any change of the same kind, even in another app, so the check is repeated.
 */
export async function untilUndisturbed<T>(edit: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await edit();
    } catch (error) {
      if (!(error instanceof ApiError) || error.reason !== 'SETTINGS_CHANGED') throw error;
      if (attempt === ATTEMPTS)
        throw new Error('Nothing was saved, because such settings keep changing. Try again.', { cause: error });
    }
  }
}
