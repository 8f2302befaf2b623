import type { Terminal } from '../../api/types';
import { pair } from '../../lib/audience';
import { day } from '../../lib/format';
import { href } from '../../lib/router';
import { Badge, Chip } from '../../ui/marks';

export const Presence = ({ online }: { online: boolean }) => (
  <Badge tone={online ? 'good' : 'plain'}>{online ? 'Online' : 'Offline'}</Badge>
);

export const lastSeen = ({ online, lastSeenMs }: Terminal) =>
  online ? 'Now' : lastSeenMs === '0' ? 'Over 90 days ago' : day(lastSeenMs);

export function Tags({ terminal, most = Infinity }: { terminal: Terminal; most?: number }) {
  const tags = [
    ...Object.entries(terminal.tags),
    ...Object.entries(terminal.tagLists).flatMap(([key, { values }]) => values.map((value) => [key, value] as const)),
  ].sort();
  return (
    <span class="chips">
      {tags.slice(0, most).map(([key, value]) => (
        <Chip
          key={pair(key, value)}
          name={key}
          value={value}
          to={href(['terminals'], { audience: `tag:${pair(key, value)}` })}
        />
      ))}
      {tags.length > most && <small>and {tags.length - most} more</small>}
      {!tags.length && <span class="muted">None</span>}
    </span>
  );
}
