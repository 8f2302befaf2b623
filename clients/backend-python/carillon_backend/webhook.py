"""Verifies the posts of webhooks."""

from collections.abc import Iterable
from typing import Any, Literal, Protocol, TypedDict

from standardwebhooks.webhooks import Webhook
from standardwebhooks.webhooks import WebhookVerificationError as WebhookVerificationError


class Headers(Protocol):
    def items(self) -> Iterable[tuple[str, str]]: ...


class WebhookPost(TypedDict):
    type: Literal["carillon.receipts", "carillon.events", "carillon.fallback"]
    timestamp: str
    data: dict[str, Any]


def verify_webhook(secret: str, headers: Headers, body: bytes | str) -> WebhookPost:
    """Checks the signature and age of a post, and parses it. `body` must be exactly what was received."""
    post: WebhookPost = Webhook(secret).verify(body, dict(headers.items()))
    return post
