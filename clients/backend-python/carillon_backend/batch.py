"""Sends any number of pushes in batches, and turns the refusals inside a successful response into an error."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import copy
from dataclasses import dataclass
from typing import Any, TypeVar

from .codec import to_json
from .errors import CarillonError, code_name, error_of
from .generated.types import PushResponse
from .retry import is_transient, may_have_taken_effect
from .transport import Transport

_T = TypeVar("_T")

_ITEMS_MAX = 1000
# Below 1 MiB, the default limit of nginx, with room for the JSON around the items.
_BYTES_MAX = 1_000_000


class BatchError(Exception):
    """Some pushes failed. Both dictionaries are keyed by the push's position in the input."""

    def __init__(self, accepted: dict[int, PushResponse], failed: dict[int, CarillonError]) -> None:
        super().__init__(accepted, failed)
        self.accepted = accepted
        self.failed = failed

    def __str__(self) -> str:
        first, total = min(self.failed), len(self.accepted) + len(self.failed)
        return f"{len(self.failed)} of {total} pushes failed, the first at index {first}: {self.failed[first]}"


@dataclass
class _Item:
    request: dict[str, Any]
    response: PushResponse | None = None
    error: CarillonError | None = None

    def fail(self, error: CarillonError, outcome_unknown: bool) -> None:
        error = copy(error)
        error.key = self.request["idempotency_key"]
        error.outcome_unknown = outcome_unknown or bool(self.error and self.error.outcome_unknown)
        self.error = error


def split(items: Iterable[_T], sent: Callable[[_T], Mapping[str, Any]] = lambda item: {"": item}) -> Iterator[list[_T]]:
    """Groups items into requests, and reads only as far as the next request needs."""
    batch: list[_T] = []
    room = _BYTES_MAX
    for item in items:
        size = len(to_json(sent(item)))
        if len(batch) == _ITEMS_MAX or (batch and size > room):
            yield batch
            batch, room = [], _BYTES_MAX
        batch.append(item)
        room -= size
    if batch:
        yield batch


def _send(transport: Transport, items: list[_Item]) -> CarillonError | None:
    """Gives every item a response or an error. Returns the error if the call as a whole failed."""
    budget = transport.budget()
    while True:
        try:
            results = transport.call("Pushes_PushBatch", {"requests": [item.request for item in items]}, budget)["results"]
        except CarillonError as error:
            for item in items:
                item.fail(error, error.outcome_unknown)
            return error
        for item, result in zip(items, results, strict=True):
            if "response" in result:
                item.response, item.error = result["response"], None
            else:
                refusal = error_of(code_name(result["code"]), result["reason"], result["message"], result["metadata"])
                item.fail(refusal, budget.outcome_unknown or may_have_taken_effect(refusal))
        # Under a rate limit a batch may take long, so only the time without progress counts.
        if any(item.response for item in items):
            budget = transport.budget()
        items = [item for item in items if item.error and is_transient(item.error)]
        if not items or not budget.wait(min(item.error.retry_after_ms for item in items if item.error)):
            return None


def push_all(transport: Transport, requests: Iterable[dict[str, Any]]) -> list[PushResponse]:
    items = [_Item(transport.complete("Pushes_Push", request)) for request in requests]
    stopped_by = None
    # A push that cannot be encoded must raise before any is sent.
    for batch in list(split(items, lambda item: item.request)):
        if stopped_by is None:
            stopped_by = _send(transport, batch)
        else:
            for item in batch:
                item.fail(stopped_by, outcome_unknown=False)
    accepted = {index: item.response for index, item in enumerate(items) if item.response}
    failed = {index: item.error for index, item in enumerate(items) if item.error}
    if failed:
        raise BatchError(accepted, failed)
    return list(accepted.values())
