import { answer, api } from '../../api/client';
import { bytes, count } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Loaded } from '../../ui/Notice';

/** What a cluster can say about an app below the level of `SenderFigures`. */
export function AppFigures() {
  const { app } = useSession();
  const usage = usePoll(
    (signal) => answer(api.GET('/v1/apps/{name}', { params: { path: { name: app } }, signal })),
    [],
    3000,
  );
  return (
    <Loaded from={usage}>
      {({ connections, terminals, storedBytes }) => (
        <div class="tiles">
          <Card title="Terminals online">
            <strong class="figure">{count(connections)}</strong>
          </Card>
          <Card title="Registered terminals">
            <strong class="figure">{count(terminals)}</strong>
          </Card>
          <Card title="Stored data">
            <strong class="figure">{bytes(storedBytes)}</strong>
          </Card>
        </div>
      )}
    </Loaded>
  );
}
