"""Converts between the library's values and the API's JSON, where 64-bit integers and bytes are strings."""

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any

from .generated.methods import MESSAGES


def _base64(value: object) -> str:
    if not isinstance(value, bytes | bytearray):
        raise TypeError(f"a request cannot hold a {type(value).__name__}")
    return b64encode(value).decode()


def to_json(request: Mapping[str, Any]) -> bytes:
    # The node accepts names in snake case and plain integers.
    return json.dumps(request, default=_base64, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()


def to_query(fields: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    for key, values in fields.items():
        for value in values if isinstance(values, list | tuple) else [values]:
            if isinstance(value, Mapping):
                yield from to_query(value, f"{prefix}{key}.")
            elif value is not None:
                yield prefix + key, value if isinstance(value, str) else json.dumps(value)


@lru_cache(maxsize=1024)
def _snake_case(name: str) -> str:
    return re.sub(r"(?=[A-Z])", "_", name).lower()


def decode(value: Any, kind: str | None) -> Any:
    """`kind` is `int64`, `bytes` or a message's name, with the prefix `map:` for a map. Unknown values stay as they are."""
    if not kind:
        return value
    if isinstance(value, list):
        return [decode(item, kind) for item in value]
    if kind == "int64":
        return int(value)
    if kind == "bytes":
        return b64decode(value)
    if kind.startswith("map:"):
        return {key: decode(item, kind.removeprefix("map:")) for key, item in value.items()}
    return {_snake_case(key): decode(field, MESSAGES[kind].get(key)) for key, field in value.items()}
