import { expect, test } from 'vitest';
import { sourceOf } from './policy';

test('a source names the host if a policy can, and always the port', () => {
  expect(sourceOf('wss://Edge.example:443/mqtt')).toBe('wss://edge.example/mqtt');
  expect(sourceOf('ws://10.0.0.5:8083/mqtt')).toBe('ws://10.0.0.5:8083/mqtt');
  for (const host of ['[::1]', 'edge_1', 'a;b']) expect(sourceOf(`wss://${host}:8084/mqtt`)).toBe('wss://*:8084/mqtt');
});
