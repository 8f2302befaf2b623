import { randomUUID } from 'node:crypto';
import type { Api } from './api';
import type { Address } from './push-services';

export interface Credential {
  expires: string;
  listeners: string[];
}

export interface Status {
  state: string;
  displayed: boolean;
  opened: boolean;
}

export interface WakeAddress {
  service: string;
  muted: boolean;
}

/** What a backend does for one terminal, which is new by default. */
export class Backend {
  constructor(
    private readonly api: Api,
    readonly terminal: string = randomUUID(),
  ) {}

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

  async clicks(push: string): Promise<Record<string, string>> {
    return (await this.api.get<{ clicked: Record<string, string> }>(`/pushes/${push}`)).clicked;
  }

  async address(): Promise<WakeAddress | undefined> {
    return (await this.api.get<{ wakeAddress?: WakeAddress }>(`/terminals/${this.terminal}`)).wakeAddress;
  }

  async hasAddress(): Promise<boolean> {
    return Boolean((await this.address())?.service);
  }

  /** Gives the terminal an address without its library, as an import does. */
  async setAddress({ service, token, keys }: Address, native?: 'PLATFORM' | 'ONESIGNAL'): Promise<void> {
    await this.credential();
    await this.api.put(`/terminals/${this.terminal}/address`, {
      [service]: service === 'webpush' ? JSON.stringify({ endpoint: token, keys }) : token,
      native: native && `NATIVE_APP_${native}`,
    });
  }

  async recall(push: string, { wake = false } = {}): Promise<void> {
    await this.api.post(`/pushes/${push}:cancel`, { wake });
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
