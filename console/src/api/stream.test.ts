import { expect, test } from 'vitest';
import { utf8 } from '../lib/bytes';
import { messagesOf } from './stream';

test('a stream is read across chunks, and its last line may be an error', async () => {
  const bytes = utf8('{"text":"é"}\n{"error":{"message":"the token was revoked"}}\n');
  const body = new ReadableStream({ start: (stream) => bytes.forEach((byte) => stream.enqueue(Uint8Array.of(byte))) });
  const messages = messagesOf(new Response(body));
  expect((await messages.next()).value).toEqual({ text: 'é' });
  await expect(messages.next()).rejects.toThrow('the token was revoked');
});
