import type { Terminal } from '../../api/types';
import { pair } from '../../lib/audience';
import { csvTime, type CsvColumn } from '../../lib/csv';
import { capitalised, day } from '../../lib/format';
import { languageName } from '../../lib/language';
import { href } from '../../lib/router';
import { Badge, Chip } from '../../ui/marks';

export const Presence = ({ online }: { online: boolean }) => (
  <Badge tone={online ? 'good' : 'plain'}>{online ? 'Online' : 'Offline'}</Badge>
);

export const lastSeen = ({ online, lastSeenMs }: Terminal) =>
  online ? 'Now' : lastSeenMs === '0' ? 'Over 90 days ago' : day(lastSeenMs);

type Tagged = Pick<Terminal, 'tags' | 'tagLists'>;

export const tagsOf = ({ tags, tagLists }: Tagged) =>
  [
    ...Object.entries(tags),
    ...Object.entries(tagLists).flatMap(([key, { values }]) => values.map((value) => [key, value] as const)),
  ].sort();

export const TERMINAL_COLUMNS: CsvColumn<Terminal>[] = [
  ['terminal', ({ id }) => id],
  ['number', ({ no }) => no],
  'alias',
  ['tags', (terminal) => tagsOf(terminal).map((tag) => tag.join('='))],
  'language',
  'timeZone',
  'quietHours',
  'optedOut',
  'online',
  'owed',
  ['registered_at', ({ registeredAtMs }) => csvTime(registeredAtMs)],
  ['last_seen', ({ lastSeenMs }) => new Date(Number(lastSeenMs))],
];

/** The facts that decide which text a terminal gets, when, and whether at all. */
export function profileOf({ language, timeZone, quietHours, optedOut, optedOutCategories }: Terminal) {
  return {
    Language: language ? `${languageName(language)} · ${language}` : <span class="muted">None</span>,
    'Time zone': timeZone || <span class="muted">The app's default</span>,
    'Quiet hours': capitalised(quietHours) || <span class="muted">The app's default</span>,
    'Opted out of': [...(optedOut ? ['All pushes'] : []), ...optedOutCategories].join(', '),
  };
}

export function Tags({ terminal, most = Infinity }: { terminal: Tagged; most?: number }) {
  const tags = tagsOf(terminal);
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
