"""Converts a message, as callers write it, to the API's request."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Literal, Required, TypedDict

from .audience import Audience, checked
from .generated import types


def minutes(count: float) -> int:
    return round(count * 60_000)


def hours(count: float) -> int:
    return minutes(count * 60)


def days(count: float) -> int:
    return hours(count * 24)


class Variant(TypedDict, total=False):
    """What one part of a push's users gets."""

    name: Required[str]
    percent: int
    """Its part of the users. Default: equal parts."""
    text: types.Notification | str | bytes
    """Of the same kind as the message's own content. Default: that content, with its translations."""
    texts: Mapping[str, types.Notification | str | bytes]
    """The translations of `text`, by language tag."""
    holdout: bool
    """Its users get nothing."""


class Message(types.Notification, types.PushFields, total=False):
    """A notification's fields, the API's other fields of a push, and shorthands."""

    key: str
    """The idempotency key. Default: a generated one, which covers the library's own retries."""
    texts: Mapping[str, types.Notification | str | bytes]
    """Translations by language tag, of the same kind as the message's own content, which is the default."""
    variants: Sequence[Variant]
    """Splits the users among 2 to 10 variants."""
    at: datetime
    """Releases the push at this instant, which must have a time zone."""
    at_local: str
    """Releases the push at this time in each terminal's zone, such as `2027-01-02T09:00`."""
    if_past: Literal["send", "skip", "next-day"]
    """What happens in the zones where `at_local` has passed. Default: `send`."""
    enough: Literal["opened", "delivered"]
    """What one device must do so that its user's other devices no longer need the push."""


def _text(content: types.Notification | str | bytes) -> types.Text:
    if isinstance(content, str):
        return {"text": content}
    return {"payload": content} if isinstance(content, bytes) else {"notification": content}


def _texts(contents: Mapping[str, types.Notification | str | bytes]) -> dict[str, types.Text]:
    return {language: _text(content) for language, content in contents.items()}


def _variant(variant: Variant) -> dict[str, Any]:
    fields: dict[str, Any] = dict(variant)
    if (text := variant.get("text")) is not None:
        fields["text"] = _text(text)
    if texts := variant.get("texts"):
        fields["texts"] = _texts(texts)
    return fields


def _instant(at: object) -> str:
    if not isinstance(at, datetime) or at.utcoffset() is None:
        raise ValueError("`at` must be a datetime with a time zone; for each terminal's own time, use `at_local`")
    return at.astimezone(UTC).isoformat(timespec="milliseconds")


def push_request(audience: Audience, message: Mapping[str, Any]) -> dict[str, Any]:
    """Misspelt names and values are passed on for the node to refuse."""
    request: dict[str, Any] = {}
    for name, value in message.items():
        if value is None:
            continue
        match name:
            case (
                "title"
                | "body"
                | "link"
                | "image"
                | "data"
                | "badge"
                | "sound"
                | "channel"
                | "thread"
                | "interruption"
                | "actions"
            ):
                request.setdefault("notification", {})[name] = value
            case "key":
                request["idempotency_key"] = value
            case "texts":
                request[name] = _texts(value)
            case "variants":
                request[name] = [_variant(variant) for variant in value]
            case "enough":
                request[name] = "ENOUGH_" + value.upper()
            case "release":
                request[name] = value | request.get(name, {})
            case "at":
                request.setdefault("release", {})[name] = _instant(value)
            case "at_local":
                request.setdefault("release", {})[name] = value
            case "if_past":
                request.setdefault("release", {})[name] = "IF_PAST_" + value.upper().replace("-", "_")
            case _:
                request[name] = value
    return request | {"audience": {"expression": checked(audience).expression}}
