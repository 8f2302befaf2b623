"""Merges the first attempts of concurrent pushes into batches. Each call keeps its own timeout, and is retried alone.

There is no thread in the background: the first caller that stops waiting sends the batch for all.
"""

import os
import re
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from math import ceil
from threading import Event, Lock
from typing import Any, cast

from .errors import CarillonError, LimitError, code_name, error_of
from .generated.methods import ROUTES
from .generated.types import PushResponse, PushResult
from .http import Request
from .retry import Budget, is_transient, may_have_taken_effect
from .transport import Transport

# The longest time that a push waits for the requests in flight.
_HOLD_S = 0.003
# Together these keep a batch below 1 MiB, a common limit of proxies.
_PUSHES_MAX = 100
_PUSH_BYTES_MAX = 8 * 1024
_NAMES_ONLY = re.compile(r'(alias|user|terminal):("([^"\\]|\\.)*",?)+')


@dataclass(eq=False)
class _Batch:
    budget: Budget
    """The budget of the oldest call."""
    bodies: list[bytes] = field(default_factory=list)
    sender: Request | None = None
    """The request of the call that sends the batch."""
    due: Event = field(default_factory=Event)
    done: Event = field(default_factory=Event)
    outcome: list[PushResult] | CarillonError | None = None
    """None if a caller was interrupted, or the response was not understood."""

    def response(self, index: int, budget: Budget) -> PushResponse | None:
        """Returns None if the push must be sent again alone."""
        outcome = self.outcome
        if isinstance(outcome, list):
            return _response_of(outcome[index], budget)
        budget.outcome_unknown |= outcome is None or may_have_taken_effect(outcome)
        # An outage or overload would have hit each call. Any other failure of a batch may be due to one push, or to its size.
        if outcome is not None and is_transient(outcome):
            raise deepcopy(outcome) from outcome.__cause__
        return None


def _response_of(result: PushResult, budget: Budget) -> PushResponse | None:
    if "response" in result:
        return result["response"]
    error = error_of(code_name(result["code"]), result["reason"], result["message"], result["metadata"])
    budget.outcome_unknown |= may_have_taken_effect(error)
    if is_transient(error):
        # A result lacks the Retry-After of a single call, which has whole seconds.
        if not may_have_taken_effect(error):
            error.retry_after_ms = max(1, ceil(error.retry_after_ms / 1000)) * 1000
    elif isinstance(error, LimitError) or may_have_taken_effect(error):
        # Only a single call tells how long to wait for a quota.
        return None
    raise error


class _Queue:
    """The batches of one process."""

    def __init__(self, transport: Transport) -> None:
        self.pid = os.getpid()
        self._transport = transport
        self._lock = Lock()
        self._in_flight: set[_Batch] = set()
        self._waiting: _Batch | None = None

    def attempt(self, request: Request, body: bytes, budget: Budget) -> Any:
        batch = None
        try:
            with self._lock:
                batch = self._waiting = self._waiting or _Batch(budget)
                index = len(batch.bodies)
                batch.bodies.append(body)
                if not self._in_flight or len(batch.bodies) >= _PUSHES_MAX:
                    self._claim(batch, request)
            batch.due.wait(_HOLD_S)
            with self._lock:
                self._claim(batch, request)
            if batch.sender is request:
                if len(batch.bodies) == 1:
                    return self._transport.attempt("Pushes_Push", request, budget)
                batch.outcome = self._send(batch)
        finally:
            # Also after a KeyboardInterrupt, so that the other calls continue.
            if batch:
                self._leave(batch, request)
        batch.done.wait(budget.left_ms / 1000)
        return batch.response(index, budget)

    def _claim(self, batch: _Batch, request: Request) -> None:
        """Closes a batch that is still waiting, and makes this call its sender. Needs the lock."""
        if batch is self._waiting:
            batch.sender, self._waiting = request, None
            self._in_flight.add(batch)
            batch.due.set()

    def _leave(self, batch: _Batch, request: Request) -> None:
        with self._lock:
            # A batch that an interrupted call has left waiting must not be sent with some push much later.
            self._claim(batch, request)
            if batch.sender is request:
                self._in_flight.discard(batch)
                if self._waiting:
                    self._waiting.due.set()
                batch.done.set()

    def _send(self, batch: _Batch) -> list[PushResult] | CarillonError | None:
        route = ROUTES["Pushes_PushBatch"]
        request = Request(route["verb"], route["path"], b'{"requests":[%b]}' % b",".join(batch.bodies), new_connection=False)
        try:
            results = self._transport.attempt("Pushes_PushBatch", request, batch.budget).get("results")
        except CarillonError as error:
            return error
        return results if isinstance(results, list) and len(results) == len(batch.bodies) else None


class Merger:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._queue = _Queue(transport)

    def push(self, push: Mapping[str, Any]) -> PushResponse:
        return cast(PushResponse, self._transport.call("Pushes_Push", push, first=partial(self._attempt, push)))

    def _attempt(self, push: Mapping[str, Any], request: Request, budget: Budget) -> Any:
        body = request.body or b""
        # A batch is as slow as its slowest push, so a push that may take long is not merged.
        if len(body) > _PUSH_BYTES_MAX or not _NAMES_ONLY.fullmatch(push["audience"]["expression"]) or push.get("now_or_never"):
            return None
        # A forked process inherits the lock and the batches, but not the threads that would release them.
        if self._queue.pid != os.getpid():
            self._queue = _Queue(self._transport)
        return self._queue.attempt(request, body, budget)
