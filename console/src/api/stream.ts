import { useEffect, useState } from 'preact/hooks';
import { refusalOf } from './refusal';

/** The options of a call whose response is a stream. Such a call has no time limit. */
export const STREAM = { parseAs: 'stream', headers: { accept: 'application/x-ndjson' } } as const;

export type OpenStream = (signal: AbortSignal) => Promise<{ response: Response }>;

/** Yields the messages of a stream until it ends or breaks. Throws the error that the node ends it with. */
export async function* messagesOf<Message>(response: Response): AsyncGenerator<Message> {
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const chunk = await reader.read().catch(() => undefined);
    if (!chunk || chunk.done) return;
    const lines = (rest + chunk.value).split('\n');
    rest = lines.pop()!;
    for (const line of lines.filter(Boolean)) {
      const message = JSON.parse(line);
      if (message.error) throw refusalOf(response.status, message);
      yield message;
    }
  }
}

export interface Stream {
  phase: 'stopped' | 'starting' | 'live';
  error?: Error;
  toggle: () => void;
}

/** Follows a stream that the user starts and stops. A broken stream stays stopped, so that no gap goes unnoticed. */
export function useStream<Message>(open: OpenStream, onMessage: (message: Message) => void): Stream {
  const [state, setState] = useState<Omit<Stream, 'toggle'>>({ phase: 'stopped' });
  const isOn = state.phase !== 'stopped';

  async function follow(signal: AbortSignal) {
    const { response } = await open(signal);
    setState({ phase: 'live' });
    for await (const message of messagesOf<Message>(response)) onMessage(message);
    throw new Error('The connection to the node has ended. Start again to see further events.');
  }

  useEffect(() => {
    if (!isOn) return;
    const running = new AbortController();
    follow(running.signal).catch((error: Error) => running.signal.aborted || setState({ phase: 'stopped', error }));
    return () => running.abort();
  }, [isOn]);

  return { ...state, toggle: () => setState({ phase: isOn ? 'stopped' : 'starting' }) };
}
