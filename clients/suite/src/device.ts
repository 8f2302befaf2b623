import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { expect, inject } from 'vitest';
import type { Backend, Credential, Status } from './backend';
import type { Cluster } from './cluster';
import { Driver } from './driver';
import { eventually } from './eventually';
import { Network } from './network';
import type { Address, PushServices, Service } from './push-services';

const HOUR_S = 3600;

export type Channel = 'mqtt' | 'inbox';

export interface Push {
  id: string;
  tag: string;
  time: number;
  expires: number;
}

/** An app that uses the library. It records the callbacks of all its processes. */
export class Device {
  readonly pushes: Push[] = [];
  readonly recalls: { id: string; tag: string }[] = [];
  readonly states: string[] = [];
  readonly log: string[] = [];
  readonly network = new Network();
  address: Address;

  /** Tests replace these callbacks to delay them or to make them fail. */
  onPush: (push: Push) => void | Promise<void> = () => {};
  onRecall: () => void = () => {};
  onCredential: () => Promise<Credential> = () => this.backend.credential();

  private readonly store = mkdtempSync(join(inject('directory'), 'store-'));
  private driver = this.spawn(process.env.FIRST_DRIVER);
  private channel?: Channel;
  private wakeTtlS = 0;

  constructor(
    private readonly cluster: Cluster,
    private readonly backend: Backend,
    private readonly services: PushServices,
  ) {
    this.address = this.subscribe('webpush');
  }

  /** The id of each call of the push handler. */
  get handled(): string[] {
    return this.pushes.map(({ id }) => id);
  }

  async open(): Promise<void> {
    await Promise.all([this.driver.open(this.store), this.network.start(this.cluster.nodes)]);
  }

  async close(): Promise<void> {
    await this.driver.kill();
    this.network.close();
  }

  call<T>(method: string, params?: object): Promise<T> {
    return this.driver.call(method, params);
  }

  /** Gets a new address, which the next `start` registers. */
  subscribe(service: Service): Address {
    return (this.address = this.services.subscribe(service, inject('capabilities').includes('decryption')));
  }

  /** Connects, or registers the address. */
  async start(channel: Channel): Promise<void> {
    this.channel = channel;
    if (channel === 'inbox') return eventually(() => this.call('register', this.address.registration));
    await this.call('connect');
    await this.reaches('online');
  }

  /** Kills the process, and starts another on the same store. */
  async restart(): Promise<void> {
    await this.driver.kill();
    this.driver = this.spawn();
    await this.driver.open(this.store);
    if (this.channel === 'mqtt') await this.call('connect');
  }

  /** Waits until a check passes. A device without a connection keeps fetching meanwhile. */
  until(check: () => unknown): Promise<unknown> {
    return eventually(async () => {
      if (this.channel === 'inbox') await this.call('fetch').catch(() => {});
      return check();
    });
  }

  async reaches(state: string): Promise<void> {
    await eventually(() => expect(this.states.at(-1)).toBe(state));
  }

  /** Waits until the cluster has the push as delivered. */
  async confirms(id: string, more: Partial<Status> = {}): Promise<void> {
    await this.until(async () => expect(await this.backend.status(id)).toMatchObject({ state: 'DELIVERED', ...more }));
  }

  /** Sends a push and waits for its delivery. Tests also use this to know that nothing earlier is still on its way. */
  async receive(fields?: object): Promise<string> {
    const id = await this.backend.push(fields);
    await this.confirms(id);
    return id;
  }

  /** Sends a push that wakes, and holds its wake back. */
  async captureWake(fields?: object): Promise<{ id: string; body: Buffer }> {
    // A node may repeat an earlier wake, and bodies are opaque, so each push gets a longer TTL to be recognised by.
    this.wakeTtlS += HOUR_S;
    const id = await this.backend.push({ wake: { graceMs: 0 }, ttlMs: this.wakeTtlS * 1000, ...fields });
    return { id, body: await this.address.take(this.wakeTtlS - HOUR_S / 2) };
  }

  wake(body: Buffer): Promise<{ placeholder?: string }> {
    return this.call('wake', { body: body.toString('base64') });
  }

  private spawn(command?: string): Driver {
    const callbacks = {
      credential: async () => ({ ...(await this.onCredential()), edges: [], listeners: this.network.listeners }),
      state: ({ state }: { state: string }) => void this.states.push(state),
      push: (push: Push) => {
        this.pushes.push(push);
        return this.onPush(push);
      },
      recall: ({ id, tag }: Push) => {
        this.recalls.push({ id, tag });
        this.onRecall();
      },
    };
    return new Driver(callbacks, (line) => this.log.push(line), command);
  }
}
