import { answer, api } from '../api/client';
import { login, logOut } from '../api/token';
import { narrowPolicy } from '../lib/policy';
import { isPaused, usePoll } from '../lib/poll';
import { useRoute } from '../lib/router';
import { SessionContext, sessionOf } from '../lib/session';
import { useStore } from '../lib/store';
import { Failure, Notice } from '../ui/Notice';
import { Toast } from '../ui/Toast';
import { Gate, Login } from './Login';
import { CurrentPage } from './routes';
import { Sidebar } from './Sidebar';

export function Console() {
  const { token, ended } = useStore(login);
  return token ? <LoggedIn key={token} /> : <Login ended={ended} />;
}

function LoggedIn() {
  const { path, query } = useRoute();
  const paused = useStore(isPaused);
  const caller = usePoll((signal) => answer(api.GET('/v1/caller', { signal })), [], 15_000);
  if (!caller.data) {
    return caller.error ? (
      <Gate>
        <Failure error={caller.error} />
        <button onClick={() => logOut()}>Log out</button>
      </Gate>
    ) : null;
  }

  if (path[0] !== 'client') narrowPolicy();
  const session = sessionOf(caller.data, query.app);
  return (
    <SessionContext.Provider value={session}>
      <div class="shell">
        <Sidebar />
        <main>
          {paused && <Notice tone="warn">Updates are paused. What you see may be out of date.</Notice>}
          <CurrentPage key={JSON.stringify([session.app, path])} path={path} />
        </main>
      </div>
      <Toast />
    </SessionContext.Provider>
  );
}
