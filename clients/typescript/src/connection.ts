// One MQTT connection. Only this file uses MQTT.js, including one private method, so its version is pinned.

import { Buffer } from 'buffer';
import mqtt, { type IPublishPacket, type MqttClient, type Packet } from 'mqtt';
import type { Credential } from './credentials.js';
import { isId, parsePublish, type Push } from './push.js';

/** A CONNECT may wait 5 s for a leader, and 2 s for a takeover. */
const CONNECT_TIMEOUT_MS = 15_000;
const CLOSE_TIMEOUT_MS = 1_000;
const RECEIVE_MAXIMUM = 64;
/** Beyond this, pushes of QoS 0 are dropped, since they have no flow control. */
const WAITING_MAX = 1000;
const REAUTHENTICATE = 0x19;

/**
 * MQTT.js reads no packets while `customHandleAcks` is pending, so a slow handler would miss pings and the reason of a
 * DISCONNECT. Failing it with this error makes MQTT.js read on without acknowledging.
 */
const ACKNOWLEDGE_LATER = new Error('acknowledged after the handler');

/** Only Node uses these. Certificates and keys are in PEM. */
export interface TlsOptions {
  ca?: string;
  cert?: string;
  key?: string;
  /** The name in the edge's certificate, if the listener has an IP address. */
  servername?: string;
}

/** What the node said in a refusing CONNACK or a DISCONNECT, or else the network's error. */
export interface Ending {
  code?: number;
  reason?: string;
  serverReference?: string;
}

export interface ConnectionEvents {
  onOpen(): void;
  onPush(push: Push): Promise<unknown>;
  onRecall(ids: string[]): Promise<void>;
  /** A push or recall was not handled. Only a new connection brings it again. */
  onUnhandled(error: unknown): void;
}

export class Connection {
  readonly ended: Promise<Ending>;
  /** Resolves when the handlers of the messages so far have finished. */
  idle: Promise<void> = Promise.resolve();
  /** Whether the node sends metadata and recalls. */
  hasMetadata = false;

  private readonly client: MqttClient;
  private readonly closing = new AbortController();
  /** Aborts when the connection starts to close. */
  readonly signal: AbortSignal = this.closing.signal;
  private ending: Ending = {};
  private waiting = 0;

  constructor(
    url: string,
    credential: Credential,
    tls: TlsOptions | undefined,
    private readonly events: ConnectionEvents,
  ) {
    this.client = mqtt.connect(url, {
      ...tls,
      wsOptions: { ...tls },
      protocolVersion: 5,
      clientId: credential.terminal,
      username: credential.username,
      reconnectPeriod: 0,
      connectTimeout: CONNECT_TIMEOUT_MS,
      customHandleAcks: (_topic, _payload, _packet, done) => done(ACKNOWLEDGE_LATER),
      properties: {
        ...authentication(credential),
        receiveMaximum: RECEIVE_MAXIMUM,
        userProperties: { 'carillon-push-id': '1', 'carillon-metadata': '1' },
      },
    });
    this.client.on('packetreceive', (packet) => this.onPacket(packet));
    this.client.on('connect', () => {
      if (!this.signal.aborted) events.onOpen();
    });
    this.client.on('error', (error) => {
      if (error === ACKNOWLEDGE_LATER) return;
      this.ending.reason ??= error.message;
      this.close();
    });
    this.ended = new Promise((resolve) => {
      this.client.once('close', () => {
        this.closing.abort();
        // A DISCONNECT that came with the last bytes may not have been processed yet.
        setTimeout(() => {
          this.client.end(true);
          resolve(this.ending);
        });
      });
    });
  }

  /** Resolves when the node has confirmed the lines. */
  async publish(name: string, lines: string[]): Promise<void> {
    this.signal.throwIfAborted();
    await this.client.publishAsync(`$carillon/${name}`, lines.join('\n'), { qos: 1 });
  }

  /** The node disconnects if it refuses the credential. */
  renew(credential: Credential): void {
    this.send({ cmd: 'auth', reasonCode: REAUTHENTICATE, properties: authentication(credential) });
  }

  close(): void {
    if (this.signal.aborted) return;
    // The node closes the socket once it has read this, and so every acknowledgement before it.
    if (this.client.connected) this.send({ cmd: 'disconnect', reasonCode: 0 });
    this.closing.abort();
    const timer = setTimeout(() => this.client.end(true), this.client.connected ? CLOSE_TIMEOUT_MS : 0);
    void this.ended.then(() => clearTimeout(timer));
  }

  private onPacket(packet: Packet): void {
    if (packet.cmd === 'publish') {
      this.enqueue(packet);
    } else if (packet.cmd === 'connack' && !packet.reasonCode) {
      this.hasMetadata = packet.properties?.userProperties?.['carillon-metadata'] === '1';
    } else if (packet.cmd === 'connack' || packet.cmd === 'disconnect') {
      const { reasonString, serverReference } = packet.properties ?? {};
      this.ending = { code: packet.reasonCode, reason: reasonString, serverReference };
      this.close();
    }
  }

  private enqueue(packet: IPublishPacket): void {
    if (packet.qos === 0 && this.waiting >= WAITING_MAX) {
      return this.events.onUnhandled(new Error(`dropped a message of QoS 0: ${WAITING_MAX} wait for the handler`));
    }
    this.waiting++;
    this.idle = this.idle
      .then(() => this.handle(packet))
      .catch((error) => this.events.onUnhandled(error))
      .finally(() => this.waiting--);
  }

  private async handle({ topic, payload, properties, qos, messageId }: IPublishPacket): Promise<void> {
    if (this.signal.aborted) return;
    if (topic === '$carillon/recalled' && this.hasMetadata) {
      await this.events.onRecall(payload.toString().split('\n').filter(isId));
    } else {
      await this.events.onPush(parsePublish(topic, payload as Buffer, properties, this.hasMetadata));
    }
    // MQTT.js responds to the PUBREL that follows a PUBREC.
    if (qos > 0) this.send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId, reasonCode: 0 });
  }

  private send(packet: Packet): void {
    if (!this.signal.aborted) this.client['_sendPacket'](packet);
  }
}

function authentication({ token }: Credential): { authenticationMethod: string; authenticationData: Buffer } {
  return { authenticationMethod: 'JWT', authenticationData: Buffer.from(token) };
}
