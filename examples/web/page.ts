import { type Credential, indexedDbStore, Terminal, type TerminalState } from 'carillon-client';
import type { Sent } from './backend.js';
import { drawHistory } from './history.js';

const STATES: Record<TerminalState, string> = {
  standby: 'Another tab is in charge',
  connecting: 'Connecting',
  online: 'Connected',
  offline: 'Reconnecting',
  'signed-out': 'Signed out; reload to sign in',
  'taken-over': 'Connected elsewhere',
  closed: 'Closed',
};

const element = <T extends HTMLElement>(id: string): T => document.getElementById(id) as T;

async function post<T>(path: string, body: object = {}): Promise<T> {
  const response = await fetch(path, { method: 'POST', body: JSON.stringify(body) });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

function showError(error?: Error): void {
  element('error').textContent = error?.message ?? '';
}

function showState(state: TerminalState): void {
  element('state').textContent = STATES[state];
  element('state').dataset.state = state;
  if (state === 'online') showError();
}

async function refresh(): Promise<void> {
  const { wakeable, pushes } = await post<{ wakeable: boolean; pushes: Sent[] }>('/status');
  element('allow').hidden = wakeable;
  element('allowed').hidden = !wakeable;
  drawHistory(element('history'), pushes, (id) => post('/recall', { id }).catch(showError));
}

async function main(): Promise<void> {
  await navigator.serviceWorker.register('/worker.js');
  const serviceWorker = await navigator.serviceWorker.ready;
  const terminal = new Terminal({
    store: indexedDbStore(),
    async credential() {
      // If the subscription was imported, the backend continues its terminal.
      const subscription = await serviceWorker.pushManager?.getSubscription();
      return post<Credential>('/credential', { endpoint: subscription?.endpoint });
    },
    serviceWorker,
    onPush: ({ id }) => {
      element('received').textContent = `This tab received push ${id}.`;
    },
    notificationOptions: () => ({ requireInteraction: true }),
    onState: showState,
    onError: showError,
  });
  showState(terminal.state);

  async function allow(): Promise<void> {
    showError();
    if (!(await terminal.enableWake()))
      throw new Error("Notifications are blocked. Allow them in the site's settings.");
  }

  element('allow').onclick = () => allow().catch(showError);
  element('logout').onclick = () => terminal.logOut().catch(showError);
  const form = element<HTMLFormElement>('compose');
  form.onsubmit = (event) => {
    event.preventDefault();
    showError();
    post('/push', Object.fromEntries(new FormData(form, event.submitter))).catch(showError);
  };

  for (;;) {
    await refresh().catch(showError);
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
}

main().catch(showError);
