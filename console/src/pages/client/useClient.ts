import { useEffect, useRef, useState } from 'preact/hooks';
import { Connection } from '../../lib/mqtt/connection';
import type { Login, Message } from '../../lib/mqtt/packets';
import { narrowPolicy } from '../../lib/policy';
import { usePoll } from '../../lib/poll';
import { deleteAbandoned, temporaryLogin } from './temporary';

interface State {
  live?: { connection: Connection; url: string; clientId: string };
  error?: Error;
}

/** The page's MQTT connection, which ends when the page is left. */
export function useClient(app: string, onMessage: (message: Message) => void) {
  const [state, setState] = useState<State>({});
  const current = useRef<Connection | null>(null);
  const disconnect = () => current.current?.close();
  usePoll((signal) => deleteAbandoned(app, signal), [app], 60_000);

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
      narrowPolicy(url);
      const login = given ?? (await temporaryLogin(app, closed.signal));
      await connection.logIn(login);
      setState({ live: { connection, url, clientId: login.clientId } });
    } catch (error) {
      connection.close(error as Error);
    }
  }

  return { ...state, connect, disconnect };
}
