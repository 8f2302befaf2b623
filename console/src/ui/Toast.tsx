import { createStore, useStore } from '../lib/store';
import { visible } from '../lib/text';

const message = createStore('');
let timer: number | undefined;

export function toast(text: string) {
  message.set(text);
  clearTimeout(timer);
  timer = window.setTimeout(() => message.set(''), 6000);
}

export function Toast() {
  const text = useStore(message);
  return (
    <div class="toast" role="status">
      {text && <p>{visible(text)}</p>}
    </div>
  );
}
