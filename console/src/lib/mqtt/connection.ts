import { codeInWords } from './codes';
import {
  acknowledgement,
  connect,
  Decoder,
  packet,
  publish,
  subscribe,
  TYPE,
  unsubscribe,
  type Login,
  type Message,
  type Packet,
} from './packets';

/** Browsers run the timers of a hidden tab only once a minute. */
const KEEP_ALIVE_S = 120;
const PING_EVERY_MS = 20_000;
const RESPONSE_WITHIN_MS = 20_000;
const FIRST_ERROR_CODE = 0x80;
/** Stands for the packet id while the socket opens and while CONNECT is unanswered. */
const HANDSHAKE = 0;

/** The WebSocket did not open. Browsers do not tell a page why. */
export class Unreachable extends Error {
  constructor(readonly url: string) {
    super(`The browser cannot connect to ${url}.`);
  }
}

interface Listener {
  onMessage: (message: Message) => void;
  /** Called once. There is no error after `close()`. */
  onClose: (error?: Error) => void;
}

/** One MQTT 5 connection with a clean session. It never reconnects, so it cannot fight a device for a client id. */
export class Connection {
  readonly opened: Promise<unknown>;
  private readonly socket: WebSocket;
  private readonly waiting = new Map<number, (outcome: number | Error) => void>();
  private lastId = 0;
  private pingEveryMs = PING_EVERY_MS;
  private pinger?: ReturnType<typeof setInterval>;
  private hasOpened = false;
  private isSilent = false;
  private ended?: Error;

  constructor(
    url: string,
    private readonly listener: Listener,
  ) {
    const decoder = new Decoder();
    this.socket = new WebSocket(url, 'mqtt');
    this.socket.binaryType = 'arraybuffer';
    this.opened = this.response(HANDSHAKE);
    this.socket.onopen = () => {
      this.hasOpened = true;
      this.waiting.get(HANDSHAKE)?.(0);
    };
    this.socket.onclose = this.socket.onerror = () => this.fail('The connection was lost.');
    this.socket.onmessage = ({ data }) => {
      this.isSilent = false;
      try {
        for (const received of decoder.read(new Uint8Array(data))) this.receive(received);
      } catch (error) {
        this.close(error as Error);
      }
    };
  }

  async logIn(login: Login) {
    await this.request('login', HANDSHAKE, connect(login, KEEP_ALIVE_S));
    if (this.ended) throw this.ended;
    this.pinger = setInterval(() => {
      if (this.isSilent) return this.fail('The edge is not responding.');
      this.isSilent = true;
      this.send(packet(TYPE.pingreq));
    }, this.pingEveryMs);
  }

  /** Returns the granted QoS. */
  subscribe(filter: string, qos: number): Promise<number> {
    const id = this.nextId();
    return this.request('subscription', id, subscribe(id, filter, qos));
  }

  async unsubscribe(filter: string) {
    const id = this.nextId();
    await this.request('request', id, unsubscribe(id, filter));
  }

  async publish(message: Message) {
    const id = this.nextId();
    if (!message.qos) return this.send(publish(id, message));
    await this.request('message', id, publish(id, message));
    if (message.qos === 2) await this.request('message', id, acknowledgement(TYPE.pubrel, id));
  }

  close(error?: Error) {
    if (this.ended) return;
    if (!error) this.send(packet(TYPE.disconnect));
    this.ended = error ?? new Error('The connection was closed.');
    clearInterval(this.pinger);
    this.socket.close();
    for (const settle of this.waiting.values()) settle(this.ended);
    this.listener.onClose(error);
  }

  private fail(cause: string) {
    this.close(this.hasOpened ? new Error(cause) : new Unreachable(this.socket.url));
  }

  private receive({ type, id, code, message, keepAliveS }: Packet) {
    if (keepAliveS) this.pingEveryMs = Math.min(PING_EVERY_MS, keepAliveS * 1000);
    if (message) {
      this.listener.onMessage(message);
      if (message.qos) this.send(acknowledgement(message.qos === 1 ? TYPE.puback : TYPE.pubrec, id));
    } else if (type === TYPE.pubrel) this.send(acknowledgement(TYPE.pubcomp, id));
    else if (type === TYPE.disconnect) this.fail(`The edge closed the connection: ${codeInWords(code)}.`);
    else this.waiting.get(id)?.(code);
  }

  private nextId() {
    return (this.lastId = (this.lastId % 0xffff) + 1);
  }

  private send(bytes: Uint8Array) {
    if (this.ended) throw this.ended;
    if (this.socket.readyState === WebSocket.OPEN) this.socket.send(bytes);
  }

  private async request(what: string, id: number, bytes: Uint8Array): Promise<number> {
    this.send(bytes);
    const code = await this.response(id);
    if (code >= FIRST_ERROR_CODE) throw new Error(`The edge refused the ${what}: ${codeInWords(code)}.`);
    return code;
  }

  private response(id: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.fail('The edge is not responding.'), RESPONSE_WITHIN_MS);
      this.waiting.set(id, (outcome) => {
        clearTimeout(timer);
        this.waiting.delete(id);
        if (outcome instanceof Error) reject(outcome);
        else resolve(outcome);
      });
    });
  }
}
