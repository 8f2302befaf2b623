"""Calls a method, with failover between nodes and the retries that the method allows."""

import re
import time
import uuid
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import quote, urlencode

from .codec import decode, to_json, to_query
from .errors import CarillonError, UnavailableError
from .generated.methods import ROUTES
from .http import Node, Request
from .retry import Budget, is_transient, may_have_taken_effect

# A call that can be repeated gives a node this share of its time, so that a frozen node cannot use it all up.
_ATTEMPT_SHARE = 1 / 3


def _new_key() -> str:
    """Returns a UUID of version 7: the time and 74 random bits. A node stores ascending keys faster than scattered ones."""
    now = f"{time.time_ns() // 1_000_000:012x}"
    return f"{now[:8]}-{now[8:]}-7{str(uuid.uuid4())[15:]}"


def _http_request(method: str, given: Mapping[str, Any]) -> Request:
    route, fields = ROUTES[method], dict(given)

    def take(name: re.Match[str]) -> str:
        value = str(fields.pop(name[1], ""))
        if not value:
            raise ValueError(f"{method} needs `{name[1]}`")
        return quote(value, safe="")

    path = re.sub(r"{(\w+)}", take, route["path"])
    if not route["body"]:
        path += "?" + urlencode(list(to_query(fields)), quote_via=quote)
    return Request(route["verb"], path, to_json(fields) if route["body"] else None, new_connection=route["retry"] == "unsafe")


class Transport:
    def __init__(self, nodes: list[Node], app: str, timeout_ms: int) -> None:
        if timeout_ms <= 0:
            raise ValueError("`timeout_ms` must be positive")
        self._nodes = nodes
        self._app = app
        self._timeout_ms = timeout_ms
        self._node = 0

    def close(self) -> None:
        for node in self._nodes:
            node.close()

    def budget(self) -> Budget:
        return Budget(self._timeout_ms)

    def complete(self, method: str, request: Mapping[str, Any]) -> dict[str, Any]:
        """Adds the app, and the fields that make a retry harmless. All attempts must have the same."""
        fields = {key: value for key, value in request.items() if value is not None}
        if ROUTES[method]["app"]:
            fields.setdefault("app", self._app)
        if method == "Pushes_Push" and not fields.get("idempotency_key"):
            fields["idempotency_key"] = _new_key()
        if method in ("Terminals_SignIn", "Terminals_SignOut"):
            fields.setdefault("requested_at_ms", time.time_ns() // 1_000_000)
        return fields

    def attempt(self, method: str, request: Request, budget: Budget) -> Any:
        """Sends a request once. If the node is unavailable, later attempts go to the next node."""
        route, node = ROUTES[method], self._node
        attempt_ms = self._timeout_ms if route["retry"] == "unsafe" else self._timeout_ms * _ATTEMPT_SHARE
        try:
            return decode(self._nodes[node].attempt(request, min(attempt_ms, budget.left_ms)), route["response"])
        except UnavailableError:
            # Concurrent calls that fail at one node move on only once.
            if node == self._node:
                self._node = (node + 1) % len(self._nodes)
            raise

    def call(
        self,
        method: str,
        given: Mapping[str, Any],
        budget: Budget | None = None,
        first: Callable[[Request, Budget], Any] | None = None,
    ) -> Any:
        """`first` replaces the first attempt. If `first` returns None, an ordinary attempt follows immediately."""
        budget = budget or self.budget()
        retry = ROUTES[method]["retry"]
        fields = self.complete(method, given)
        request = _http_request(method, fields)
        while True:
            try:
                response = first(request, budget) if first else None
                return self.attempt(method, request, budget) if response is None else response
            except CarillonError as error:
                first = None
                budget.outcome_unknown |= retry != "safe" and may_have_taken_effect(error)
                may_retry = error.code == "UNAVAILABLE" if retry == "unsafe" else is_transient(error)
                if may_retry and budget.wait(error.retry_after_ms):
                    continue
                error.outcome_unknown = budget.outcome_unknown
                error.key = fields.get("idempotency_key")
                raise
