import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { Caller } from '../api/types';

export function sessionOf(caller: Caller, chosenApp: string | undefined) {
  const has = (scope: string) => caller.scopes.includes(scope);
  const allApps = !caller.app;
  return {
    caller,
    app: caller.app || chosenApp || 'default',
    may: {
      push: has('push') || has('send'),
      seePayloads: has('push'),
      changeTerminals: has('terminals'),
      administer: has('admin'),
      seeCluster: allApps,
      changeCluster: allApps && has('admin'),
    },
  };
}

export type Session = ReturnType<typeof sessionOf>;

export const SessionContext = createContext<Session | null>(null);
export const useSession = () => useContext(SessionContext)!;
