"""Verifies the posts of webhooks."""

from collections.abc import Iterable
from typing import Any, Literal, NotRequired, Protocol, TypedDict

from standardwebhooks.webhooks import Webhook
from standardwebhooks.webhooks import WebhookVerificationError as WebhookVerificationError


class Headers(Protocol):
    def items(self) -> Iterable[tuple[str, str]]: ...


class WebhookPost(TypedDict):
    type: Literal["carillon.receipts", "carillon.events", "carillon.fallback"]
    timestamp: str
    data: dict[str, Any]


class Wake(TypedDict):
    key: str
    """Names the wake in its result and in `confirm_wakes`. A retry has the same key."""
    push: int
    terminal: str
    token: str
    expires_at_ms: int
    tag: str
    """Notifications with one tag replace each other."""
    urgent: bool
    visible: bool
    category: NotRequired[str]
    sdk: NotRequired[str]
    """For a native address, what shows its notifications: `platform` or `onesignal`."""
    notification: NotRequired[dict[str, Any]]
    """For a native address, or the form `PLAIN`."""
    data: NotRequired[dict[str, str]]
    """For a Carillon library, unless the address is native."""
    options: NotRequired[dict[str, Any]]
    """The push's override for the webhook."""


class _Wakes(TypedDict):
    app: str
    channel: str
    wakes: list[Wake]


class WakePost(TypedDict):
    """The body of a request to the wake webhook."""

    type: Literal["carillon.wakes"]
    timestamp: str
    data: _Wakes


class WakeResult(TypedDict):
    """The wake webhook responds with `{"results": [...]}`, which has one of these for each wake."""

    key: str
    result: Literal[
        "accepted", "address-gone", "address-rejected", "message-rejected", "over-quota", "retry", "retry-channel", "unknown"
    ]
    retry_after_s: NotRequired[int]


def verify_webhook(secret: str, headers: Headers, body: bytes | str) -> WebhookPost:
    """Checks the signature and age of a post, and parses it. `body` must be exactly what was received."""
    post: WebhookPost = Webhook(secret).verify(body, dict(headers.items()))
    if post and post.get("type") == "carillon.fallback":
        # The item of a user without a device has no terminal, but programs rely on a string.
        for item in post["data"]["items"]:
            item.setdefault("terminal", "")
    return post


def verify_wakes(secret: str, headers: Headers, body: bytes | str) -> WakePost:
    """Does the same for the wake webhook, and refuses other posts."""
    post: WakePost = Webhook(secret).verify(body, dict(headers.items()))
    if not post or post.get("type") != "carillon.wakes":
        raise WebhookVerificationError("the post is not of the type carillon.wakes")
    return post
