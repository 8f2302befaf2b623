"""Imports devices and confirms wakes, in as many requests as they need."""

from collections import Counter
from collections.abc import Iterable
from typing import Literal, cast

from .batch import split
from .errors import CarillonError
from .generated import types
from .generated.methods import Api

AddressKind = Literal["webpush", "fcm", "fcm-installation", "apns", "apns-sandbox", "webhook"]

_COUNTS = (
    "added",
    "changed",
    "unchanged",
    "have_library",
    "duplicates",
    "deleted",
    "removed_addresses",
    "address_taken",
)


def import_devices(api: Api, devices: Iterable[types.Device]) -> types.ImportDevicesResponse:
    sums: Counter[str] = Counter()
    imported = 0
    for batch in split(devices):
        try:
            sums.update(cast(dict[str, int], api.wakes_import_devices(devices=batch)))
        except CarillonError as error:
            error.metadata["imported"] = str(imported)
            if imported:
                error.message += f" (in the request after the first {imported} devices, which are imported)"
            raise
        imported += len(batch)
    return cast(types.ImportDevicesResponse, {name: sums[name] for name in _COUNTS})


def confirm_wakes(api: Api, keys: Iterable[str]) -> int:
    if isinstance(keys, str):
        raise TypeError("confirm_wakes needs a list of keys")
    return sum(api.wakes_confirm(keys=batch)["known"] for batch in split(keys))
