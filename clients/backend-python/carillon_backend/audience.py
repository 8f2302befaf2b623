"""Combines audiences. The module `to` creates them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NoReturn


@dataclass(frozen=True)
class Audience:
    """A selection of terminals. Combine audiences with `&`, `|` and `-`, like sets."""

    expression: str
    _operator: str | None = None

    def __and__(self, other: Audience) -> Audience:
        return self._join("and", other)

    def __or__(self, other: Audience) -> Audience:
        return self._join("or", other)

    def __sub__(self, other: Audience) -> Audience:
        return self & Audience(f"not {checked(other)._within('not')}")

    def __bool__(self) -> NoReturn:
        # `a and b` would silently mean all of b.
        raise TypeError("combine audiences with &, | and -, not with `and`, `or` and `not`")

    def _join(self, operator: str, other: Audience) -> Audience:
        return Audience(f"{self._within(operator)} {operator} {checked(other)._within(operator)}", operator)

    def _within(self, operator: str) -> str:
        # A chain of one operator stays flat, because the node limits nesting.
        return self.expression if self._operator in (None, operator) else f"({self.expression})"


def checked(audience: object) -> Audience:
    if not isinstance(audience, Audience):
        raise TypeError('expected an audience, such as to.user(name) or to.expression("online")')
    return audience
