"""One attempt at one node."""

import json
import os
import ssl
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from typing import Any

import urllib3
from urllib3.exceptions import ConnectTimeoutError, HTTPError, InvalidHeader, NewConnectionError

from .errors import CarillonError, error_of

_CONNECT_TIMEOUT_S = 3
_IDLE_CONNECTIONS_MAX = 32


@dataclass(frozen=True)
class Request:
    verb: str
    path: str
    body: bytes | None
    new_connection: bool
    """Avoids an idle connection, whose failure would leave open whether the request arrived."""


class Node:
    def __init__(self, url: str, token: str, context: ssl.SSLContext | None, server_name: str | None) -> None:
        self.url = url
        self._headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
        self._tls = {"ssl_context": context, "server_hostname": server_name} if url.startswith("https:") else {}
        self._pool, self._pid = self._new_pool(), os.getpid()

    def close(self) -> None:
        """Closes the idle connections. The node stays usable."""
        old, self._pool, self._pid = self._pool, self._new_pool(), os.getpid()
        old.close()

    def attempt(self, request: Request, timeout_ms: float) -> dict[str, Any]:
        """Returns the response's JSON, or raises a CarillonError."""
        # Forked workers that shared a connection would read each other's responses.
        if self._pid != os.getpid():
            self.close()
        timeout = urllib3.Timeout(total=timeout_ms / 1000, connect=_CONNECT_TIMEOUT_S)
        try:
            with self._new_pool() if request.new_connection else nullcontext(self._pool) as pool:
                response = pool.urlopen(
                    request.verb, request.path, request.body, self._headers, retries=False, redirect=False, timeout=timeout
                )
        except HTTPError as cause:
            raise error_of(
                "UNAVAILABLE" if _was_not_sent(cause) else "UNKNOWN", "CONNECTION_FAILED", f"{self.url}: {cause}"
            ) from cause

        body = None
        with suppress(ValueError):
            body = json.loads(response.data)
        if response.status == 200 and isinstance(body, dict):
            return body
        error = self._error_of(response.status, body)
        with suppress(InvalidHeader):
            error.retry_after_ms = max(error.retry_after_ms, (urllib3.Retry().get_retry_after(response) or 0) * 1000)
        raise error

    def _new_pool(self) -> urllib3.HTTPConnectionPool:
        return urllib3.connection_from_url(self.url, maxsize=_IDLE_CONNECTIONS_MAX, **self._tls)

    def _error_of(self, status: int, body: Any) -> CarillonError:
        match body:
            case {"error": {"code": str(code), "reason": reason, "message": message, "metadata": metadata}}:
                return error_of(code, reason, message, metadata)
        # A proxy's 503, unlike a node's, does not promise that nothing was done.
        return error_of(
            "UNKNOWN" if status >= 500 or status in (408, 429) else "INTERNAL",
            "UNEXPECTED_RESPONSE",
            f"{self.url}: the response (HTTP {status}) is not from Carillon's API; check the address and any proxy",
        )


def _was_not_sent(error: HTTPError) -> bool:
    untrusted = any(isinstance(cause, ssl.SSLCertVerificationError) for cause in error.args)
    return untrusted or isinstance(error, NewConnectionError | ConnectTimeoutError)
