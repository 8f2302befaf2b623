"""Reads a client's options, and the environment for those that are missing."""

import re
import ssl
from collections.abc import Sequence
from os import environ
from pathlib import Path

from .http import Node


def _url_of(address: str, has_ca: bool) -> str:
    # `carillon dev` has no TLS. A token leaves the machine unencrypted only with an explicit http://.
    scheme = "http" if not has_ca and re.fullmatch(r"(localhost|127\.0\.0\.1|\[::1\]):\d+", address) else "https"
    url = address if "://" in address else f"{scheme}://{address}"
    if not re.fullmatch(r"https?://[^/?#@]+/?", url):
        raise ValueError("each node must be HOST:PORT or https://HOST:PORT, without a user or path")
    return url


def _read_token(given: str) -> str:
    token = (Path(given[1:]).read_text(encoding="utf-8") if given.startswith("@") else given).strip()
    if not re.fullmatch(r"[!-~]+", token):
        raise ValueError("set `token` or CARILLON_TOKEN to an API token, or to @FILE")
    return token


def resolve(nodes: Sequence[str] | None, token: str | None, ca: str | Path | None, server_name: str | None) -> list[Node]:
    if nodes is None and "CARILLON_API" in environ:
        nodes = environ["CARILLON_API"].split(",")
    if not nodes or isinstance(nodes, str):
        raise ValueError("set `nodes` to a list of addresses, or set CARILLON_API")
    token = _read_token(environ.get("CARILLON_TOKEN", "") if token is None else token)
    ca = environ.get("CARILLON_CA") if ca is None else ca
    context = ssl.create_default_context(cadata=Path(ca).read_text(encoding="utf-8")) if ca else None
    server_name = server_name or ("carillon" if ca else None)
    return [Node(_url_of(node.strip(), bool(ca)), token, context, server_name) for node in nodes]
