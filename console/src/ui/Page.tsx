import type { ComponentChildren } from 'preact';
import { useLayoutEffect } from 'preact/hooks';
import { href } from '../lib/router';
import { visible } from '../lib/text';

export const focusPage = () => document.querySelector('h1')?.focus({ preventScroll: true });

interface PageProps {
  title: string;
  parent?: [title: string, path: string];
  badge?: ComponentChildren;
  lead?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Page({ title, parent, badge, lead, actions, children }: PageProps) {
  useLayoutEffect(() => {
    document.title = `${visible(title)} · Carillon`;
    scrollTo(0, 0);
    if (document.activeElement?.tagName !== 'SELECT') focusPage();
  }, [title]);

  return (
    <>
      <div class="page-head">
        <div>
          <div class="row">
            {parent && (
              <a class="parent" href={href([parent[1]])}>
                {parent[0]}
              </a>
            )}
            <h1 tabIndex={-1}>{visible(title)}</h1>
            {badge}
          </div>
          {lead && <p class="muted">{lead}</p>}
        </div>
        <div class="row">{actions}</div>
      </div>
      {children}
    </>
  );
}
