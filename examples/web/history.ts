import type { Sent } from './backend.js';

let drawn = '';

/** Redraws the list only if it has changed, so that its buttons keep the focus. */
export function drawHistory(list: HTMLElement, pushes: Sent[], recall: (id: string) => void): void {
  const json = JSON.stringify(pushes);
  if (json === drawn) return;
  drawn = json;
  list.replaceChildren(
    ...pushes.map(({ id, title, status }) => {
      const button = create('button', 'quiet', 'Recall');
      button.onclick = () => recall(id);
      const badges = status.map((word) => create('span', `badge ${word}`, word));
      return create('li', '', create('span', 'muted', `#${id}`), create('strong', '', title), ...badges, button);
    }),
  );
}

function create(tag: string, className: string, ...children: (Node | string)[]): HTMLElement {
  const element = Object.assign(document.createElement(tag), { className });
  element.append(...children);
  return element;
}
