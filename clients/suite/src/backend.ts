import { randomUUID } from 'node:crypto';
import type { Api } from './api';

export interface Credential {
  expires: string;
  listeners: string[];
}

export interface Status {
  state: string;
  displayed: boolean;
  opened: boolean;
}

/** What a backend does for one new terminal. */
export class Backend {
  readonly terminal: string = randomUUID();

  constructor(private readonly api: Api) {}

  async credential(ttlS = 3600): Promise<Credential> {
    const request = { ids: [this.terminal], ttlS };
    const reply = await this.api.post<{ credentials: [Credential] }>('/terminals:issueCredentialsPage', request);
    return reply.credentials[0];
  }

  /** Sends a notification, and returns its id. `fields` override those of the request. */
  async push(fields: object = {}): Promise<string> {
    const reply = await this.api.post<{ push: string }>('/pushes', {
      audience: { expression: `terminal:${this.terminal}` },
      notification: { title: 'Hello' },
      qos: 1,
      idempotencyKey: randomUUID(),
      ...fields,
    });
    return reply.push;
  }

  status(push: string): Promise<Status> {
    return this.api.get(`/pushes/${push}/terminals/${this.terminal}`);
  }

  profile(): Promise<{ language: string; timeZone: string }> {
    return this.api.get(`/terminals/${this.terminal}`);
  }

  async hasAddress(): Promise<boolean> {
    const terminal = await this.api.get<{ wakeAddress?: { service: string } }>(`/terminals/${this.terminal}`);
    return Boolean(terminal.wakeAddress?.service);
  }

  async recall(push: string): Promise<void> {
    await this.api.post(`/pushes/${push}:cancel`);
  }

  async hold(push: string): Promise<void> {
    await this.api.post(`/pushes/${push}:hold`);
  }

  async resume(push: string): Promise<void> {
    await this.api.post(`/pushes/${push}:resume`);
  }

  async act(verb: 'kick' | 'revoke' | 'logOut' | 'testWake'): Promise<void> {
    await this.api.post(`/terminals/${this.terminal}:${verb}`);
  }

  async delete(): Promise<void> {
    await this.api.post('/terminals:delete', { audience: { expression: `terminal:${this.terminal}` } });
  }
}
