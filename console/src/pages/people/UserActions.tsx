import { useEffect, useRef } from 'preact/hooks';
import { eraseUser, exportUser } from '../../api/users';
import { download } from '../../lib/download';
import { plural } from '../../lib/format';
import { useTask } from '../../lib/hooks';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Check } from '../../ui/Field';
import { Icon } from '../../ui/Icon';
import { Failure, Notice } from '../../ui/Notice';
import { toast } from '../../ui/Toast';

export function ExportUser({ user }: { user: string }) {
  const { app } = useSession();
  const running = useRef<AbortController | null>(null);
  const task = useTask();
  useEffect(() => () => running.current?.abort(), []);

  async function save(): Promise<void> {
    const { signal } = (running.current = new AbortController());
    try {
      const data = await exportUser(app, user, signal);
      download(`${app}-user-${user}.json`, new Blob([JSON.stringify(data, null, 2)], { type: 'application/json' }));
      toast(`Exported ${plural(data.devices.length, 'device')} and ${plural(data.pushes.length, 'push', 'pushes')}.`);
    } catch (error) {
      if (!signal.aborted) throw new Error(`Nothing was exported: ${(error as Error).message}`, { cause: error });
    }
  }

  return (
    <>
      <button type="button" onClick={() => (task.busy ? running.current?.abort() : task.run(save))}>
        <Icon name={task.busy ? 'close' : 'download'} />
        {task.busy ? 'Stop export' : 'Export JSON'}
      </button>
      <Failure error={task.error} />
    </>
  );
}

export function EraseUser({ user, devices }: { user: string; devices: number }) {
  const { app } = useSession();

  async function run() {
    const { deletedDevices, hasOptOuts } = await eraseUser(app, user);
    return (
      <>
        <Notice tone="good">The user was erased, with {plural(deletedDevices, 'device')}.</Notice>
        {hasOptOuts && (
          <Notice tone="warn">
            The name is still on an opt-out list, so that the user's choice holds if they return. To delete it there
            too, remove it under Opt-outs.
          </Notice>
        )}
      </>
    );
  }

  return (
    <Action label="Erase" title={`Erase ${user}?`} confirm="Erase" danger run={run}>
      <p>
        The user's record, the pushes that were only for them, and <strong>{plural(devices, 'device')}</strong> will be
        deleted. Their name will be removed from other pushes, saved audiences and the audit log.
      </p>
      <p class="muted">Opt-outs, totals and existing backups stay.</p>
      <Check label="I understand that this cannot be undone" required />
    </Action>
  );
}
