import { expect, test } from 'vitest';
import { acknowledgement, Decoder, packet, publish, TYPE } from './packets';

test('packets are decoded wherever frames split them', () => {
  const message = { topic: 'tür/1', payload: new Uint8Array(200).fill(0xff), qos: 2, retain: true };
  const bytes = new Uint8Array([...publish(300, message), ...acknowledgement(TYPE.pubrel, 300), 0xe0, 1, 0x8e]);
  for (let cut = 0; cut <= bytes.length; cut++) {
    const decoder = new Decoder();
    expect([...decoder.read(bytes.slice(0, cut)), ...decoder.read(bytes.slice(cut))]).toEqual([
      { type: TYPE.publish, id: 300, code: 0, message },
      { type: TYPE.pubrel, id: 300, code: 0 },
      { type: TYPE.disconnect, id: 0, code: 0x8e },
    ]);
  }
});

test('an endless length and a topic that exceeds its packet are malformed', () => {
  for (const bytes of [
    [0x30, 255, 255, 255, 255],
    [0x30, 3, 0, 9, 65],
  ])
    expect(() => [...new Decoder().read(new Uint8Array(bytes))]).toThrow('malformed');
});

test("the server's Keep Alive is found behind properties of every type", () => {
  const others = [0x24, 1, 0x21, 0, 0x13, 0x27, 0, 0, 0x13, 0, 0x12, 0, 1, 0x13, 0x26, 0, 1, 0x13, 0, 1, 0x13];
  const read = (properties: number[]) => {
    const [connack] = new Decoder().read(packet(TYPE.connack, 0, [0, 0, properties.length, ...properties]));
    return connack?.keepAliveS;
  };
  expect([read(others), read([...others, 0x13, 0, 10])]).toEqual([undefined, 10]);
});
