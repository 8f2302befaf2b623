import { answer, api } from '../api/client';
import { usePoll } from '../lib/poll';
import { go } from '../lib/router';
import { useSession } from '../lib/session';
import { Select } from '../ui/Field';

/** Further apps are chosen on their page. */
const LISTED = 200;

export function AppChoice({ section }: { section: string }) {
  const { app, caller } = useSession();
  const list = usePoll(
    async (signal) =>
      caller.app ? [] : (await answer(api.GET('/v1/apps', { params: { query: { limit: LISTED } }, signal }))).apps,
    [],
    60_000,
  );
  const names = new Set([...(list.data ?? []).map(({ name }) => name), app]);
  return (
    <Select
      label="App"
      value={app}
      options={[...names].map((name) => [name, name])}
      disabled={!!caller.app}
      onValue={(app) => go([section], { app })}
    />
  );
}
