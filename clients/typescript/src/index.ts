export { indexedDbStore } from './browser/indexed-db-store.js';
export type { Credential, CredentialSource } from './credentials.js';
export type { WakeAddress } from './inbox-client.js';
export { Inbox } from './inbox.js';
export type { Profile } from './profile.js';
export type { Action, Notification, Push, Recall, Signal } from './push.js';
export type { Handlers } from './receiver.js';
export type { Store } from './store.js';
export { Terminal, type TerminalOptions, type TerminalState } from './terminal.js';
