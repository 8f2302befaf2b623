import { useEffect, useRef, useState } from 'preact/hooks';
import { answer, api } from '../../api/client';
import { login as consoleLogin } from '../../api/token';
import { toHex } from '../../lib/bytes';
import { Connection } from '../../lib/mqtt/connection';
import type { Login, Message } from '../../lib/mqtt/packets';
import { toast } from '../../ui/Toast';

const CREDENTIAL_TTL_S = '3600';

export const randomId = () => `console-${toHex(crypto.getRandomValues(new Uint8Array(6)))}`;

/** Registers a terminal with an id of its own, and deletes it when `closed` is aborted. */
async function temporaryLogin(app: string, closed: AbortSignal): Promise<Login> {
  const clientId = randomId();
  const body = { app, ids: [clientId] };
  // The terminal is deleted even after a logout, and while the tab closes.
  const options = { body, headers: { authorization: `Bearer ${consoleLogin.get().token}` }, keepalive: true };
  const remove = () =>
    api
      .POST('/v1/terminals:delete', options)
      .catch(() => toast(`The temporary terminal ${clientId} may still exist. Look for it under Terminals.`));
  const { credentials } = await answer(
    api.POST('/v1/terminals:issueCredentialsPage', { body: { ...body, ttlS: CREDENTIAL_TTL_S } }),
  );
  if (closed.aborted) void remove();
  else closed.addEventListener('abort', remove);
  return { clientId, user: credentials[0]!.username, password: credentials[0]!.token };
}

interface State {
  live?: { connection: Connection; url: string; clientId: string };
  error?: Error;
}

/** The page's MQTT connection, which ends when the page is left. */
export function useClient(app: string, onMessage: (message: Message) => void) {
  const [state, setState] = useState<State>({});
  const current = useRef<Connection | null>(null);
  const disconnect = () => current.current?.close();

  useEffect(() => {
    addEventListener('pagehide', disconnect);
    return () => {
      removeEventListener('pagehide', disconnect);
      disconnect();
    };
  }, []);

  /** Without a login, connects as a temporary terminal. */
  async function connect(url: string, given?: Login) {
    const closed = new AbortController();
    const onClose = (error?: Error) => {
      closed.abort();
      setState({ error });
    };
    const connection = (current.current = new Connection(url, { onMessage, onClose }));
    setState({});
    try {
      await connection.opened;
      const login = given ?? (await temporaryLogin(app, closed.signal));
      await connection.logIn(login);
      setState({ live: { connection, url, clientId: login.clientId } });
    } catch (error) {
      connection.close(error as Error);
    }
  }

  return { ...state, connect, disconnect };
}
