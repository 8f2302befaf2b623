export { type Audience, to } from './audience.js';
export { BatchError } from './batch.js';
export type { Campaign, FunnelBy, Reminder } from './campaign.js';
export { Carillon } from './client.js';
export type { Config } from './config.js';
export {
  AuthError,
  CarillonError,
  ConflictError,
  InvalidRequestError,
  LimitError,
  NotFoundError,
  UnavailableError,
} from './errors.js';
export type { Methods, Types } from './generated/methods.js';
export { days, hours, type Message, minutes, type Variant } from './message.js';
export { type CursorStore, fileCursor, GapError, type Receipt, type StreamOptions } from './streams.js';
export type { AddressKind } from './wakes.js';
export {
  verifyWakes,
  verifyWebhook,
  type Wake,
  type WakeNotification,
  type WakePost,
  type WakeResult,
  type WebhookPost,
  WebhookVerificationError,
} from './webhook.js';
