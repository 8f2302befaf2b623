// The shop's app on a customer's device.

import { readFileSync } from 'node:fs';
import { type CredentialSource, type Profile, type Store, Terminal } from 'carillon-client';

// A local cluster's MQTT listeners use its own CA. Public certificates need no `tls` option.
const ca = process.env.CARILLON_CA;
const tls = ca ? { ca: readFileSync(ca, 'utf8'), servername: 'carillon' } : undefined;

export class Device {
  /** The titles of the notifications on display, by push id. */
  readonly screen = new Map<string, string>();
  readonly terminal: Terminal;

  /** `credential` asks the back-end's `renew`, so the device stops once its user has signed out. */
  constructor(store: Store, credential: CredentialSource, profile: Profile = { language: 'auto', timeZone: 'auto' }) {
    this.terminal = new Terminal({
      ...profile,
      store,
      credential,
      tls,
      onPush: async ({ id, notification }) => {
        if (!notification) return;
        this.screen.set(id, notification.title);
        await this.terminal.displayed(id);
      },
      onRecall: ({ id }) => void this.screen.delete(id),
      onState: (state) => {
        if (state === 'signed-out') this.screen.clear();
      },
    });
  }

  async tap(id: string): Promise<void> {
    this.screen.delete(id);
    await this.terminal.opened(id);
  }
}
