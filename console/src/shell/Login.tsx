import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { api } from '../api/client';
import { logIn } from '../api/token';
import { submitted } from '../lib/form';
import { useTask } from '../lib/hooks';
import { Field } from '../ui/Field';
import { Failure } from '../ui/Notice';

export function Gate({ children }: { children: ComponentChildren }) {
  return (
    <main class="gate">
      <div class="card stack">
        <img src="icon.svg" alt="" width={44} height={44} />
        <div>
          <h1>Carillon</h1>
          <p class="muted">Send one push to many terminals, and see exactly which ones received it.</p>
        </div>
        {children}
      </div>
    </main>
  );
}

export function Login({ ended }: { ended?: string }) {
  const task = useTask();
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    document.title = 'Log in · Carillon';
    input.current?.focus();
  }, []);

  async function check(token: string) {
    if (!/^[!-~]+$/.test(token)) throw new Error('A token must contain only ASCII characters, and no spaces.');
    await api.GET('/v1/caller', { headers: { authorization: `Bearer ${token}` } });
    logIn(token);
  }

  return (
    <Gate>
      <form class="stack" onSubmit={submitted((values) => task.run(() => check(values.text('token'))))}>
        <Field
          ref={input}
          label="API token"
          name="token"
          type="password"
          autocomplete="off"
          required
          hint={
            <>
              Create one with <code>carillon token</code>. This browser keeps it for 12 hours, or until you log out.
            </>
          }
        />
        <Failure error={task.error ?? (ended ? new Error(ended) : undefined)} />
        <button class="primary" aria-disabled={task.busy}>
          Log in
        </button>
      </form>
    </Gate>
  );
}
