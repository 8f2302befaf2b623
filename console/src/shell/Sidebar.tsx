import { useEffect, useState } from 'preact/hooks';
import { logOut } from '../api/token';
import { isPaused } from '../lib/poll';
import { href, useRoute } from '../lib/router';
import { useSession } from '../lib/session';
import { useStore } from '../lib/store';
import { visible } from '../lib/text';
import { isDark, toggleTheme } from '../lib/theme';
import { Icon, IconButton } from '../ui/Icon';
import { focusPage } from '../ui/Page';
import { AppChoice } from './AppChoice';
import { GROUPS, type Section } from './routes';

export function Sidebar() {
  const { caller, may } = useSession();
  const route = useRoute();
  const dark = useStore(isDark);
  const paused = useStore(isPaused);
  const [open, setOpen] = useState(false);
  useEffect(() => setOpen(false), [route]);

  const current = route.path[0] ?? '';
  useEffect(() => {
    document.querySelector('nav [aria-current]')?.scrollIntoView({ block: 'nearest' });
  }, [current]);
  const links = (sections: Section[]) => (
    <ul>
      {sections
        .filter(({ needs }) => !needs || may[needs])
        .map(({ path, title, icon }) => (
          <li key={path}>
            <a href={href([path])} aria-current={path === current ? 'page' : undefined}>
              <Icon name={icon} />
              {title}
            </a>
          </li>
        ))}
    </ul>
  );

  return (
    <header class="sidebar">
      <button class="skip" onClick={focusPage}>
        Skip to content
      </button>
      <div class="brand">
        <img src="icon.svg" alt="" width={26} height={26} />
        Carillon
        <button class="menu" aria-expanded={open} aria-controls="drawer" onClick={() => setOpen(!open)}>
          <Icon name="menu" />
          Menu
        </button>
      </div>
      <div id="drawer" class={open ? 'drawer open' : 'drawer'}>
        <AppChoice section={current} />
        <nav aria-label="Pages">
          {GROUPS.map(([heading, sections]) => (
            <div key={heading}>
              {heading && <small>{heading}</small>}
              {links(sections)}
            </div>
          ))}
        </nav>
        <div class="caller">
          <strong>{visible(caller.name)}</strong>
          <small>{may.administer ? 'admin' : caller.scopes.join(', ')}</small>
          <IconButton
            icon={paused ? 'play' : 'pause'}
            label={paused ? 'Resume updates' : 'Pause updates'}
            onClick={() => isPaused.set(!paused)}
          />
          <IconButton icon={dark ? 'sun' : 'moon'} label={dark ? 'Light theme' : 'Dark theme'} onClick={toggleTheme} />
          <IconButton icon="leave" label="Log out" onClick={() => logOut()} />
        </div>
      </div>
    </header>
  );
}
