"""Campaigns and their reminders."""

import math
from datetime import UTC, datetime, timedelta, timezone
from typing import Any, Literal, Self, Unpack

from . import to
from .audience import Audience
from .generated import types
from .generated.methods import Api
from .message import Message, days, hours, push_request
from .transport import Transport

FunnelBy = Literal["terminal", "user", "language", "channel", "variant"]

_ZONES_APART_MAX_MS = hours(26)
_EASTERNMOST_ZONE = timezone(timedelta(hours=14))
_INHERITED = ("app", "category", "topic", "ttl_ms", "enough", "template")
_WAKING = ("wake", "no_wake")


class Campaign:
    """A push and its reminders, which share the label `campaign=NAME`."""

    def __init__(self, api: Api, request: dict[str, Any], name: str, accepted: types.PushResponse) -> None:
        self._api = api
        self._request = request
        self.name = name
        self.accepted = accepted

    @classmethod
    def send(cls, transport: Transport, name: str, audience: Audience, message: Message) -> Self:
        request = push_request(audience, message)
        request["labels"] = request.get("labels", {}) | {"campaign": name}
        request["idempotency_key"] = request.get("idempotency_key") or f"campaign:{name}"
        request = transport.complete("Pushes_Push", request)
        return cls(Api(transport.call), request, name, transport.call("Pushes_Push", request))

    def remind(
        self,
        *,
        after_ms: int,
        unless: Literal["opened", "displayed"] = "opened",
        per: Literal["user", "terminal"] = "user",
        **message: Unpack[Message],
    ) -> types.PushResponse:
        """Schedules a push to those who have received the campaign but not opened it. They are selected when it goes out.

        `after_ms` counts from the campaign's release. `per` says whether a report counts for all devices of its user.
        """
        if after_ms <= 0 or "at" in message or "at_local" in message:
            raise ValueError("a reminder needs a positive `after_ms`, such as days(2), and no other time")
        postponed = self._postponed_days()
        if after_ms <= days(postponed):
            raise ValueError(f"`after_ms` must exceed days({postponed}): some zones get the campaign that much later")
        push = self.accepted["push"]
        reported = to.status(unless, push)
        recipients = self._recipients_after(after_ms - days(postponed))
        # A device that has changed hands must not remind its next user.
        unchanged = recipients & to.users_of(recipients)
        audience = unchanged - (reported if per == "terminal" else to.users_of(reported))
        # The node refuses `wake` with `no_wake`, so a reminder's own choice replaces both.
        chooses = message.get("wake") is not None or message.get("no_wake")
        inherited = _INHERITED if chooses else _INHERITED + _WAKING
        request = {name: self._request[name] for name in inherited if name in self._request}
        request |= push_request(audience, {**message, **self._schedule_after(after_ms), "late_audience": True})
        request["labels"] = self._request["labels"] | request.get("labels", {}) | {"campaign": self.name}
        request["idempotency_key"] = request.get("idempotency_key") or f"reminder:{push}:{after_ms}"
        return self._api.pushes_push(**request)

    def status(self, by: FunnelBy = "terminal") -> types.FunnelResponse:
        """Counts those whom the campaign and its reminders were for, reached, and were opened by."""
        return self._api.archive_funnel(app=self._request["app"], label=f"campaign={self.name}", by=by)

    def recall(self, *, wake: bool = False) -> types.CampaignStatus:
        """Recalls the campaign and its reminders. With `wake`, sleeping phones remove them too."""
        request: types.ArchiveCancelCampaign = {"app": self._request["app"], "label": f"campaign={self.name}"}
        if wake:
            request["wake"] = True
        return self._api.archive_cancel_campaign(**request)

    def _postponed_days(self) -> int:
        """By how many days `next-day` has postponed the campaign in the easternmost zone."""
        release = self._request.get("release", {})
        if release.get("if_past") != "IF_PAST_NEXT_DAY":
            return 0
        earliest = datetime.fromisoformat(release["at_local"]).replace(tzinfo=_EASTERNMOST_ZONE)
        return max(0, math.ceil((self._accepted_at() - earliest) / timedelta(days=1)))

    def _accepted_at(self) -> datetime:
        status = self._api.pushes_status(app=self._request["app"], push=self.accepted["push"])
        return datetime.fromtimestamp(status["accepted_at_ms"] / 1000, UTC)

    def _recipients_after(self, ms: int) -> Audience:
        delivered = to.status("delivered", self.accepted["push"])
        # A late audience cannot grow after its first zone, when the campaign may not have reached the last one yet.
        overlaps = self._request.get("release", {}).get("at_local") and ms <= _ZONES_APART_MAX_MS
        return delivered | to.status("pending", self.accepted["push"]) if overlaps else delivered

    def _schedule_after(self, ms: int) -> Message:
        # This machine's clock is not used, so that a program that runs again sends the same request.
        release, delay = self._request.get("release", {}), timedelta(milliseconds=ms)
        if release.get("at_local"):
            return {"at_local": (datetime.fromisoformat(release["at_local"]) + delay).isoformat(timespec="seconds")}
        if release.get("at"):
            return {"at": datetime.fromisoformat(release["at"]) + delay}
        return {"at": self._accepted_at() + delay}
