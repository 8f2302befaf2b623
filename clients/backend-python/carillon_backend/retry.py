"""Decides which failures are retried, and for how long."""

from random import uniform
from time import monotonic, sleep

from .errors import CarillonError, UnavailableError

_BACKOFF_MIN_MS = 50
_BACKOFF_MAX_MS = 2000


def is_transient(error: CarillonError) -> bool:
    return isinstance(error, UnavailableError) or error.reason in ("RATE_EXCEEDED", "TOO_MANY_CALLS")


def may_have_taken_effect(error: CarillonError) -> bool:
    return error.code in ("UNKNOWN", "CANCELLED", "DEADLINE_EXCEEDED", "INTERNAL")


class Budget:
    """The time that all attempts of one call share."""

    outcome_unknown = False
    """The response to a write was lost."""

    def __init__(self, timeout_ms: int) -> None:
        self._deadline_ms = monotonic() * 1000 + timeout_ms
        self._backoff_ms = _BACKOFF_MIN_MS

    @property
    def left_ms(self) -> float:
        return max(1, self._deadline_ms - monotonic() * 1000)

    def wait(self, at_least_ms: float) -> bool:
        """Waits for the next attempt. Returns False immediately if there would be no time left for it."""
        delay_ms = at_least_ms + self._backoff_ms * uniform(0.5, 1)
        if delay_ms >= self.left_ms:
            return False
        self._backoff_ms = min(2 * self._backoff_ms, _BACKOFF_MAX_MS)
        sleep(delay_ms / 1000)
        return True
