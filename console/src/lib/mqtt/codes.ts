const NAMES: Record<number, string> = {
  0x10: 'no matching subscribers',
  0x80: 'unspecified error',
  0x81: 'malformed packet',
  0x82: 'protocol error',
  0x83: 'implementation-specific error',
  0x84: 'unsupported protocol version',
  0x85: 'invalid client id',
  0x86: 'bad user name or password',
  0x87: 'not authorized',
  0x88: 'server unavailable',
  0x89: 'server busy',
  0x8a: 'banned',
  0x8b: 'server shutting down',
  0x8d: 'keep alive timeout',
  0x8e: 'session taken over',
  0x8f: 'invalid topic filter',
  0x90: 'invalid topic name',
  0x95: 'packet too large',
  0x96: 'message rate too high',
  0x97: 'quota exceeded',
  0x98: 'administrative action',
  0x9c: 'use another server',
  0x9f: 'connection rate exceeded',
  0xa0: 'maximum connect time',
};

/** An MQTT 5 reason code, such as "not authorized (0x87)". */
export const codeInWords = (code: number) =>
  `${NAMES[code] ?? 'reason code'} (0x${code.toString(16).padStart(2, '0')})`;
