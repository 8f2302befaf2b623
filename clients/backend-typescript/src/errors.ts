/** An error in the form of the API. */
export interface Status {
  code: string;
  reason: string;
  message: string;
  metadata?: Record<string, string>;
}

/** A call failed. The manual's reference lists the codes and reasons. */
export class CarillonError extends Error {
  readonly code: string;
  readonly reason: string;
  readonly metadata: Record<string, string>;
  /** How long the node asked to wait, or 0. */
  retryAfterMs: number;
  /** An attempt may have taken effect despite this error. */
  outcomeUnknown = false;
  /** For a push: the idempotency key with which it can safely be sent again. */
  key?: string;

  constructor({ code, reason, message, metadata = {} }: Status) {
    super(message);
    this.name = new.target.name;
    this.code = code;
    this.reason = reason;
    this.metadata = metadata;
    this.retryAfterMs = Number(metadata.waitMs) || 0;
  }
}

/** The request is wrong. */
export class InvalidRequestError extends CarillonError {}
/** The token is invalid, or lacks the scope or the app. */
export class AuthError extends CarillonError {}
/** Something that the request names does not exist. */
export class NotFoundError extends CarillonError {}
/** A key or name is taken, or the current state does not allow the call. */
export class ConflictError extends CarillonError {}
/** A limit, quota or rate limit is reached. */
export class LimitError extends CarillonError {}
/** No node completed the call. */
export class UnavailableError extends CarillonError {}

// In the order of gRPC's numbers, which the results of a batch use.
const CLASSES: Record<string, typeof CarillonError> = {
  OK: CarillonError,
  CANCELLED: UnavailableError,
  UNKNOWN: UnavailableError,
  INVALID_ARGUMENT: InvalidRequestError,
  DEADLINE_EXCEEDED: UnavailableError,
  NOT_FOUND: NotFoundError,
  ALREADY_EXISTS: ConflictError,
  PERMISSION_DENIED: AuthError,
  RESOURCE_EXHAUSTED: LimitError,
  FAILED_PRECONDITION: ConflictError,
  ABORTED: ConflictError,
  OUT_OF_RANGE: InvalidRequestError,
  UNIMPLEMENTED: CarillonError,
  INTERNAL: CarillonError,
  UNAVAILABLE: UnavailableError,
  DATA_LOSS: CarillonError,
  UNAUTHENTICATED: AuthError,
};

export function codeName(code: number): string {
  return Object.keys(CLASSES)[code] ?? 'INTERNAL';
}

export function errorOf(status: Status): CarillonError {
  return new (CLASSES[status.code] ?? CarillonError)(status);
}
