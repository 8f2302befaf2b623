"""The errors of calls."""


class CarillonError(Exception):
    """A call failed. The manual's reference lists the codes and reasons."""

    retry_after_ms: float
    """How long the node asked to wait, or 0."""
    outcome_unknown = False
    """An attempt may have taken effect despite this error."""
    key: str | None = None
    """For a push: the idempotency key with which it can safely be sent again."""

    def __init__(self, code: str, reason: str, message: str, metadata: dict[str, str] | None = None) -> None:
        # With all arguments, so that task queues can pickle the error.
        super().__init__(code, reason, message, metadata)
        self.code = code
        self.reason = reason
        self.message = message
        self.metadata = metadata or {}
        self.retry_after_ms = float(self.metadata.get("waitMs", 0))

    def __str__(self) -> str:
        return f"{self.reason or self.code}: {self.message}"


class InvalidRequestError(CarillonError):
    """The request is wrong."""


class AuthError(CarillonError):
    """The token is invalid, or lacks the scope or the app."""


class NotFoundError(CarillonError):
    """Something that the request names does not exist."""


class ConflictError(CarillonError):
    """A key or name is taken, or the current state does not allow the call."""


class LimitError(CarillonError):
    """A limit, quota or rate limit is reached."""


class UnavailableError(CarillonError):
    """No node completed the call."""


# In the order of gRPC's numbers, which the results of a batch use.
_CLASSES: dict[str, type[CarillonError]] = {
    "OK": CarillonError,
    "CANCELLED": UnavailableError,
    "UNKNOWN": UnavailableError,
    "INVALID_ARGUMENT": InvalidRequestError,
    "DEADLINE_EXCEEDED": UnavailableError,
    "NOT_FOUND": NotFoundError,
    "ALREADY_EXISTS": ConflictError,
    "PERMISSION_DENIED": AuthError,
    "RESOURCE_EXHAUSTED": LimitError,
    "FAILED_PRECONDITION": ConflictError,
    "ABORTED": ConflictError,
    "OUT_OF_RANGE": InvalidRequestError,
    "UNIMPLEMENTED": CarillonError,
    "INTERNAL": CarillonError,
    "UNAVAILABLE": UnavailableError,
    "DATA_LOSS": CarillonError,
    "UNAUTHENTICATED": AuthError,
}


def code_name(code: int) -> str:
    return list(_CLASSES)[code] if code < len(_CLASSES) else "INTERNAL"


def error_of(code: str, reason: str, message: str, metadata: dict[str, str] | None = None) -> CarillonError:
    return _CLASSES.get(code, CarillonError)(code, reason, message, metadata)
