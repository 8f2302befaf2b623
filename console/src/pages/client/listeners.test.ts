import { expect, test } from 'vitest';
import { usableListeners } from './listeners';

test("an HTTPS page uses only WebSockets with TLS, and prefers its own host's", () => {
  const urls = ['mqtts://b:8883', 'wss://a:8084/mqtt', 'ws://b:8083/mqtt', 'wss://b:8084/mqtt', 'wss://b/other'];
  expect(usableListeners(urls, new URL('https://b:7400'))).toEqual(['wss://b:8084/mqtt', 'wss://a:8084/mqtt']);
  expect(usableListeners(urls, new URL('http://b:7400'))[0]).toBe('ws://b:8083/mqtt');
});
