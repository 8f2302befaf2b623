import type { Terminal } from '../../api/types';
import { plural } from '../../lib/format';
import { href } from '../../lib/router';
import { visible } from '../../lib/text';
import { wakeability } from '../../lib/wakes';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Badge } from '../../ui/marks';
import { lastSeen, Presence, profileOf, Tags } from '../terminals/parts';

export function Device({ terminal }: { terminal: Terminal }) {
  const { canWake, detail } = wakeability(terminal.wakeAddress);
  return (
    <Card title={visible(terminal.id)} aside={<Presence online={terminal.online} />}>
      <Facts
        of={{
          'Can be woken': (
            <>
              <Badge tone={canWake ? 'good' : 'warn'}>{canWake ? 'Yes' : 'No'}</Badge> {detail}
            </>
          ),
          'Last seen': lastSeen(terminal),
          ...profileOf(terminal),
          Pending: plural(terminal.owed, 'push', 'pushes'),
          Tags: <Tags terminal={terminal} most={6} />,
        }}
      />
      <a class="id foot" href={href(['terminals', terminal.id])}>
        Pushes and details
      </a>
    </Card>
  );
}
