// The part of MQTT 5 that the live client needs. It sends no properties, and reads only Server Keep Alive.

import { utf8 } from '../bytes';

export const TYPE = {
  connect: 1,
  connack: 2,
  publish: 3,
  puback: 4,
  pubrec: 5,
  pubrel: 6,
  pubcomp: 7,
  subscribe: 8,
  suback: 9,
  unsubscribe: 10,
  unsuback: 11,
  pingreq: 12,
  disconnect: 14,
};

export interface Login {
  clientId: string;
  user: string;
  password: string;
}

export interface Message {
  topic: string;
  payload: Uint8Array;
  qos: number;
  retain: boolean;
}

/** A received packet. `id` and `code` are 0 if it has none. */
export interface Packet {
  type: number;
  id: number;
  code: number;
  message?: Message;
  /** In CONNACK, if the server overrides the Keep Alive. */
  keepAliveS?: number;
}

const NO_PROPERTIES = 0;
const CLEAN_START = 0x02;
const HAS_PASSWORD = 0x40;
const HAS_USER = 0x80;
/** The flags that PUBREL, SUBSCRIBE and UNSUBSCRIBE must have. */
const RESERVED = 0x02;
const SERVER_KEEP_ALIVE = 0x13;
const USER_PROPERTY = 0x26;
/** The numeric properties of CONNACK, indexed by their size in bytes. The others begin with their length. */
const NUMERIC_PROPERTIES = [[], [0x24, 0x25, 0x28, 0x29, 0x2a], [0x21, 0x22], [], [0x11, 0x27]];

const twoBytes = (value: number) => [value >> 8, value & 0xff];
const variableInteger = (value: number): number[] =>
  value < 128 ? [value] : [(value & 127) | 128, ...variableInteger(value >> 7)];

function string(text: string): number[] {
  const bytes = utf8(text);
  if (bytes.length > 0xffff) throw new Error('A topic, name or password can have at most 65,535 bytes.');
  return [...twoBytes(bytes.length), ...bytes];
}

export const packet = (type: number, flags = 0, body: number[] = []) =>
  new Uint8Array([(type << 4) | flags, ...variableInteger(body.length), ...body]);

export function connect({ clientId, user, password }: Login, keepAliveS: number) {
  const flags = CLEAN_START | (user ? HAS_USER : 0) | (password ? HAS_PASSWORD : 0);
  const header = [...string('MQTT'), 5, flags, ...twoBytes(keepAliveS), NO_PROPERTIES];
  return packet(TYPE.connect, 0, [...header, ...string(clientId), ...[user, password].filter(Boolean).flatMap(string)]);
}

export function publish(id: number, { topic, payload, qos, retain }: Message) {
  const header = [...string(topic), ...(qos ? twoBytes(id) : []), NO_PROPERTIES];
  return packet(TYPE.publish, (qos << 1) | Number(retain), [...header, ...payload]);
}

export const subscribe = (id: number, filter: string, qos: number) =>
  packet(TYPE.subscribe, RESERVED, [...twoBytes(id), NO_PROPERTIES, ...string(filter), qos]);

export const unsubscribe = (id: number, filter: string) =>
  packet(TYPE.unsubscribe, RESERVED, [...twoBytes(id), NO_PROPERTIES, ...string(filter)]);

export const acknowledgement = (type: number, id: number) =>
  packet(type, type === TYPE.pubrel ? RESERVED : 0, twoBytes(id));

const numbersOf = (bytes: Uint8Array) => (at: number) => ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
const malformed = () => new Error('The server sent a malformed MQTT packet.');

/** The range of the bytes that follow their length, a variable integer at `at`. Undefined if they are incomplete. */
function delimited(bytes: Uint8Array, at: number): { start: number; end: number } | undefined {
  let length = 0;
  for (let shift = 0; shift < 28; shift += 7) {
    const byte = bytes[at++];
    if (byte === undefined) return undefined;
    length |= (byte & 127) << shift;
    if (byte < 128) return at + length <= bytes.length ? { start: at, end: at + length } : undefined;
  }
  throw malformed();
}

function serverKeepAlive(connack: Uint8Array): number | undefined {
  const numberAt = numbersOf(connack);
  const skipText = (at: number) => at + 2 + numberAt(at);
  const { start, end } = delimited(connack, 2) ?? { start: 0, end: 0 };
  let at = start;
  while (at < end) {
    const id = connack[at++]!;
    if (id === SERVER_KEEP_ALIVE) return numberAt(at);
    const size = NUMERIC_PROPERTIES.findIndex((ids) => ids.includes(id));
    at = size > 0 ? at + size : skipText(id === USER_PROPERTY ? skipText(at) : at);
  }
  return undefined;
}

function parse(first: number, body: Uint8Array): Packet {
  const type = first >> 4;
  const numberAt = numbersOf(body);
  switch (type) {
    case TYPE.connack:
      return { type, id: 0, code: body[1] ?? 0, keepAliveS: serverKeepAlive(body) };
    case TYPE.disconnect:
      return { type, id: 0, code: body[0] ?? 0 };
    case TYPE.suback:
    case TYPE.unsuback:
      // Each request has one filter, so the last byte is the only code.
      return { type, id: numberAt(0), code: body.at(-1) ?? 0 };
    case TYPE.publish: {
      const qos = (first >> 1) & 3;
      const topicEnd = 2 + numberAt(0);
      const properties = delimited(body, topicEnd + (qos ? 2 : 0));
      if (!properties) throw malformed();
      const topic = new TextDecoder('utf-8', { ignoreBOM: true }).decode(body.subarray(2, topicEnd));
      const message = { topic, payload: body.subarray(properties.end), qos, retain: !!(first & 1) };
      return { type, id: qos ? numberAt(topicEnd) : 0, code: 0, message };
    }
    default:
      return { type, id: numberAt(0), code: body[2] ?? 0 };
  }
}

/** Splits a connection's bytes into packets, which need not be aligned with WebSocket frames. */
export class Decoder {
  private rest = new Uint8Array();

  *read(chunk: Uint8Array): Generator<Packet> {
    const bytes = new Uint8Array(this.rest.length + chunk.length);
    bytes.set(this.rest);
    bytes.set(chunk, this.rest.length);
    this.rest = bytes;
    for (let body = delimited(this.rest, 1); body; body = delimited(this.rest, 1)) {
      const parsed = parse(this.rest[0]!, this.rest.subarray(body.start, body.end));
      this.rest = this.rest.subarray(body.end);
      yield parsed;
    }
  }
}
