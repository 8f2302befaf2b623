"""Creates audiences. Values are always quoted, so that a user's text cannot change whom one selects."""

import re
from typing import Literal

from .audience import Audience, checked


def _quote(*values: str) -> str:
    if not values or not all(isinstance(value, str) for value in values):
        raise TypeError("an audience needs one or more strings")
    return ",".join('"' + re.sub(r'(["\\])', r"\\\1", value) + '"' for value in values)


def _bare(value: str | int, form: str, expected: str) -> str:
    """Checks a part that the syntax does not allow to quote."""
    if not re.fullmatch(form, str(value), re.ASCII):
        raise ValueError(f"expected {expected}, not {value!r}")
    return str(value)


def everyone() -> Audience:
    return Audience("all")


def user(*names: str) -> Audience:
    return Audience(f"alias:{_quote(*names)}")


def user_when_due(*names: str) -> Audience:
    """Like `user`, but a scheduled push selects the devices when it is due."""
    return Audience(f"user:{_quote(*names)}")


def terminal(*ids: str) -> Audience:
    return Audience(f"terminal:{_quote(*ids)}")


def tag(key: str, *values: str) -> Audience:
    return Audience(f"tag:{_quote(key)}={_quote(*values)}")


def has_tag(key: str) -> Audience:
    return Audience(f"has:{_quote(key)}")


def language(*tags: str) -> Audience:
    return Audience(f"language:{_quote(*tags)}")


def zone(*names: str) -> Audience:
    return Audience(f"zone:{_quote(*names)}")


def saved(name: str) -> Audience:
    return Audience(f"saved:{_quote(name)}")


def compare(key: str, relation: Literal["<", "<=", ">=", ">"], bound: str) -> Audience:
    """Compares a tag with a version (`2.3`) or a signed number (`+0.5`)."""
    comparison = _bare(relation, r"[<>]=?", "<, <=, >= or >") + _bare(bound, r"[\w.+-]+", "a version or number")
    return Audience(f"tag:{_quote(key)}{comparison}")


def status(state: Literal["pending", "delivered", "displayed", "opened"], push: int) -> Audience:
    """Selects terminals by their status for a push."""
    return Audience(_bare(state, r"[a-z-]+", "a state") + ":" + _bare(push, r"\d+", "a push's id"))


def address(kind: Literal["any", "native", "muted", "webpush", "fcm", "apns", "webhook"]) -> Audience:
    """Selects terminals by their wake address."""
    return Audience("address:" + _bare(kind, r"[a-z]+", "a kind of address"))


def users_of(audience: Audience) -> Audience:
    """Selects all devices of the users of these terminals."""
    return Audience(f"users({checked(audience).expression})")


def expression(text: str) -> Audience:
    """Takes an expression as it is. Never build one from users' input."""
    return Audience(text, "or")
