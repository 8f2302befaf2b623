import { useState } from 'preact/hooks';
import { sendPush } from '../../api/pushes';
import type { PushRequest } from '../../api/types';
import { submitted } from '../../lib/form';
import { useTask } from '../../lib/hooks';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Labelled } from '../../ui/Field';
import { Failure, Warnings } from '../../ui/Notice';
import { Explanation } from '../pushes/Explanation';

export function Trial({ message }: { message: () => Promise<PushRequest> }) {
  const { app } = useSession();
  const task = useTask();
  const [sent, setSent] = useState<{ push: string; terminal: string; warnings: string[] }>();

  async function test(terminal: string) {
    setSent(undefined);
    const { push, warnings } = await sendPush({
      ...(await message()),
      app,
      audience: { terminals: { ids: [terminal] } },
    });
    setSent({ push, terminal, warnings });
  }

  return (
    <Card title="Test on one terminal">
      <form onSubmit={submitted((values) => task.run(() => test(values.text('terminal'))))}>
        <Labelled label="Test terminal" hint="Sent without schedule, labels, category, variants or fallback.">
          {(control) => (
            <div class="joined">
              <input
                {...control}
                name="terminal"
                placeholder="Terminal id"
                autocomplete="off"
                spellcheck={false}
                required
              />
              <button aria-disabled={task.busy}>Send test</button>
            </div>
          )}
        </Labelled>
      </form>
      <Failure error={task.error} />
      {sent && <Warnings texts={sent.warnings} />}
      {sent && <Explanation {...sent} />}
    </Card>
  );
}
