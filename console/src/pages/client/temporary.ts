import { answer, api, nullIf } from '../../api/client';
import { terminalsByPrefix } from '../../api/terminals';
import { login as consoleLogin } from '../../api/token';
import { toHex } from '../../lib/bytes';
import { MINUTE } from '../../lib/format';
import type { Login } from '../../lib/mqtt/packets';
import { now } from '../../lib/now';
import { toast } from '../../ui/Toast';

const PREFIX = 'carillon-console-';
const TEMPORARY_ID = new RegExp(`^${PREFIX}[0-9a-f]{12}$`);
const CREDENTIAL_TTL_S = '3600';
/** Longer than the time limits of the registration and the MQTT login together. */
const CONNECTS_WITHIN_MS = MINUTE;

export const randomId = () => PREFIX + toHex(crypto.getRandomValues(new Uint8Array(6)));

/** Registers a terminal with an id of its own, and deletes it when `closed` is aborted. */
export async function temporaryLogin(app: string, closed: AbortSignal): Promise<Login> {
  const clientId = randomId();
  const body = { app, ids: [clientId] };
  // The terminal is deleted even after a logout, and while the tab closes.
  const options = { body, headers: { authorization: `Bearer ${consoleLogin.get().token}` }, keepalive: true };
  const remove = () =>
    api
      .POST('/v1/terminals:delete', options)
      .catch(nullIf('TERMINAL_NOT_FOUND'))
      .catch(() => toast(`The temporary terminal ${clientId} may still exist. The live client will delete it later.`));
  try {
    const { credentials } = await answer(
      api.POST('/v1/terminals:issueCredentialsPage', { body: { ...body, ttlS: CREDENTIAL_TTL_S } }),
    );
    return { clientId, user: credentials[0]!.username, password: credentials[0]!.token };
  } finally {
    // A call whose response was lost may have registered the terminal too.
    if (closed.aborted) void remove();
    else closed.addEventListener('abort', remove);
  }
}

/** Deletes the temporary terminals that any browser has left behind. They never reconnect. */
export async function deleteAbandoned(app: string, signal: AbortSignal) {
  const { terminals } = await terminalsByPrefix(PREFIX, { app, limit: 100 }, signal);
  const ids = terminals
    .filter(({ online, registeredAtMs }) => !online && now() - Number(registeredAtMs) > CONNECTS_WITHIN_MS)
    .map(({ id }) => id)
    .filter((id) => TEMPORARY_ID.test(id));
  if (ids.length) await api.POST('/v1/terminals:delete', { body: { app, ids }, signal });
}
