"""Reads receipts and events from a stored cursor."""

import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any, Protocol, TypedDict

from .errors import CarillonError
from .generated import types
from .generated.methods import Api
from .retry import is_transient

_POLL_S = 0.5


class CursorStore(Protocol):
    """Keeps one reader's position in one stream."""

    def load(self) -> str | None: ...

    def save(self, cursor: str, /) -> object: ...


class FileCursor:
    def __init__(self, path: str | Path) -> None:
        self._path = Path(path)

    def load(self) -> str | None:
        try:
            return self._path.read_text(encoding="utf-8")
        except FileNotFoundError:
            return None

    def save(self, cursor: str) -> None:
        with open(f"{self._path}.partial", "w", encoding="utf-8") as file:
            file.write(cursor)
            file.flush()
            os.fsync(file)
        os.replace(file.name, self._path)


class GapError(Exception):
    """Items after the cursor are gone. `lost` is set if a restore or recovery is the cause."""

    def __init__(self, lost: types.Gap | None) -> None:
        super().__init__("some items after the cursor are no longer stored; pass `on_gap` to continue without them")
        self.lost = lost


class StreamOptions(TypedDict, total=False):
    cursor: CursorStore
    """Where the position is kept between runs."""
    from_now: bool
    """Without a stored position, starts now instead of at the oldest item."""
    follow: bool
    """Waits for new items instead of ending."""
    stop: Event
    """Ends the loop after the current page."""
    on_gap: Callable[[GapError], object]
    """Receives the GapError, which is otherwise raised. Reading then continues."""


class Receipt(types.ReceiptDelta):
    at_ms: int
    coalesced: bool


def _pages(
    read: Callable[..., Any],
    *,
    cursor: CursorStore | None = None,
    from_now: bool = False,
    follow: bool = False,
    stop: Event | None = None,
    on_gap: Callable[[GapError], object] | None = None,
) -> Iterator[Any]:
    stop = stop or Event()
    position = None if cursor is None else cursor.load()
    has_read = False
    while not stop.is_set():
        try:
            page = read(cursor=position) if position else read(from_now=from_now)
        except CarillonError as error:
            # A follower outlasts an outage, but a wrong address must not look like silence.
            if not (follow and has_read and is_transient(error)):
                raise
            stop.wait(max(_POLL_S, error.retry_after_ms / 1000))
            continue
        has_read = True
        if "lost" in page or page.get("missed"):
            if on_gap is None:
                raise GapError(page.get("lost"))
            on_gap(GapError(page.get("lost")))
        yield page
        # Only now has the caller handled every item of the page.
        if cursor is not None and page["cursor"] != position:
            cursor.save(page["cursor"])
        position = page["cursor"]
        if page["more"]:
            continue
        if not follow:
            return
        stop.wait(_POLL_S)


def receipts(api: Api, options: StreamOptions) -> Iterator[Receipt]:
    for page in _pages(partial(api.pushes_receipts_page, expand=True), **options):
        for message in page["messages"]:
            for delta in message["deltas"]:
                yield delta | {"at_ms": message["at_ms"], "coalesced": message["coalesced"]}


def events(api: Api, options: StreamOptions) -> Iterator[types.Event]:
    for page in _pages(api.events_follow_page, **options):
        yield from page["events"]
