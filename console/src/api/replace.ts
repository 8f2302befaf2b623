import { isUnreleased } from '../lib/states';
import { answer, api } from './client';
import { OutcomeUnknown, pushStatus, sendPush } from './pushes';
import type { PushRequest, Status } from './types';

function checkReplaceable(status: Status): void {
  if (!isUnreleased(status))
    throw new Error(
      `Push ${status.push} has begun to go out or has ended, so it cannot be replaced. Nothing new was sent.`,
    );
}

/**
 * Sends a push in place of a scheduled one. The original is held meanwhile, so that whichever step fails, it is not
 * lost and the two never both go out.
 */
export async function replacePush(app: string, push: string, request: PushRequest) {
  const original = { params: { path: { push } }, body: { app } };
  const before = await pushStatus(app, push);
  checkReplaceable(before);

  const restore = async (error: Error): Promise<never> => {
    const stillHeld = new Error(
      `${error.message.replace(/\.?$/, '.')} Push ${push} may still be held: check its page.`,
    );
    if (error instanceof OutcomeUnknown || before.release?.phase === 'HELD') throw stillHeld;
    throw await api.POST('/v1/pushes/{push}:resume', original).then(
      () => error,
      () => stillHeld,
    );
  };
  const holdAndSend = async () => {
    checkReplaceable(await answer(api.POST('/v1/pushes/{push}:hold', original)));
    return sendPush(request);
  };

  const sent = await holdAndSend().catch(restore);
  const isRecalled = await api.POST('/v1/pushes/{push}:cancel', original).then(
    () => true,
    () => false,
  );
  return { ...sent, isRecalled };
}
