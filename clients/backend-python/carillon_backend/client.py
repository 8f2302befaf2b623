"""The client."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from os import environ
from pathlib import Path
from typing import Any, ParamSpec, Self, TypeVar, Unpack

from . import batch, config, streams, wakes
from .audience import Audience, checked
from .campaign import Campaign, FunnelBy
from .errors import CarillonError
from .generated import types
from .generated.methods import Api
from .merge import Merger
from .message import Message, push_request
from .transport import Transport

_Request = ParamSpec("_Request")
_Page = TypeVar("_Page", bound=Mapping[str, Any])


class Carillon:
    """A client for one app. Create one, and share it between threads.

    Args:
        nodes: The nodes' API addresses, as `host:port` or URLs. Default: `CARILLON_API`.
        token: An API token, or `@FILE`. Default: `CARILLON_TOKEN`.
        ca: The path of the cluster's CA certificate. Default: `CARILLON_CA`, or else the system's CAs.
        server_name: The name that certificates must have. Default: `carillon` with `ca`, otherwise each node's host.
        app: Default: `CARILLON_APP`, or else the app `default`.
        timeout_ms: The time for a call with all its retries.
        merge_pushes: Whether concurrent calls of `push` may share a request.
    """

    api: Api
    """The methods of the API by their names, with the same failover and retries as the methods below."""

    def __init__(
        self,
        nodes: Sequence[str] | None = None,
        token: str | None = None,
        *,
        ca: str | Path | None = None,
        server_name: str | None = None,
        app: str | None = None,
        timeout_ms: int = 30_000,
        merge_pushes: bool = True,
    ) -> None:
        app = app or environ.get("CARILLON_APP") or "default"
        self._transport = Transport(config.resolve(nodes, token, ca, server_name), app, timeout_ms)
        self._merger = Merger(self._transport) if merge_pushes else None
        self.api = Api(self._transport.call)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections."""
        self._transport.close()

    def sign_in(self, terminal: str, user: str, **options: Unpack[types.SignInOptions]) -> types.Credential:
        """Signs the previous user out and this one in. Pass the credential to the terminal."""
        return self.api.terminals_sign_in(id=terminal, user=user, **options)["credential"]

    def renew(self, terminal: str, user: str, **options: Unpack[types.RenewOptions]) -> types.Credential | None:
        """Returns a new credential, or None if the user is no longer signed in on the terminal."""
        try:
            return self.api.terminals_renew_credential(id=terminal, user=user, **options)
        except CarillonError as error:
            if error.reason == "NOT_SIGNED_IN":
                return None
            raise

    def sign_out(self, terminal: str, user: str) -> types.SignOutResponse:
        """Removes everything of the user from the terminal. Does nothing if it has another user by now."""
        if not user:
            raise ValueError("sign_out needs the user; without one it would sign out anybody")
        return self.api.terminals_sign_out(id=terminal, user=user)

    def set_user(self, user: str, **changes: Unpack[types.UserChanges]) -> types.UserRecord:
        """Changes the user's record, which applies to all their present and future devices. Other values stay."""
        return self.api.terminals_set_user(user=user, **changes)

    def get_user(self, user: str) -> types.UserRecord:
        """Returns the user's record, which is empty for an unknown user."""
        return self.api.terminals_get_user(user=user)

    def export_user(self, user: str) -> types.UserExport:
        """Returns what is stored about the user, with the pushes and events of all pages."""
        pages = self.pages(self.api.terminals_export_user, user=user)
        export = next(pages).copy()
        for page in pages:
            export["pushes"] += page["pushes"]
            export["events"] += page["events"]
        export["next"] = ""
        return export

    def erase_user(self, user: str) -> types.EraseUserResponse:
        """Deletes the user's devices and record, and removes the user from pushes and events. Opt-outs stay."""
        return self.api.terminals_erase_user(user=user)

    def opt_out(self, user: str, category: str = "") -> None:
        """Stops the pushes of a category to a user, or all pushes if there is no category."""
        self.api.audiences_opt_out(aliases=[user], category=category)

    def opt_in(self, user: str, category: str = "") -> None:
        """Undoes `opt_out` with the same arguments."""
        self.api.audiences_opt_in(aliases=[user], category=category)

    def push(self, audience: Audience, **message: Unpack[Message]) -> types.PushResponse:
        """Returns once the push is stored. Concurrent calls may share a request, but each has its own result."""
        request = push_request(audience, message)
        return self._merger.push(request) if self._merger else self.api.pushes_push(**request)

    def push_all(self, pushes: Iterable[tuple[Audience, Message]]) -> list[types.PushResponse]:
        """Sends any number of independent pushes. Raises a BatchError unless all were accepted."""
        return batch.push_all(self._transport, (push_request(*push) for push in pushes))

    def campaign(self, name: str, audience: Audience, **message: Unpack[Message]) -> Campaign:
        """Sends a campaign once: the same call again returns the same campaign."""
        return Campaign.send(self._transport, name, audience, message)

    def status(self, push: int) -> types.StatusResponse:
        """Counts the terminals in each delivery state."""
        return self.api.pushes_status(push=push)

    def funnel(self, push: int, by: FunnelBy = "terminal") -> types.FunnelResponse:
        """Counts those whom a push was for, reached, and was opened by."""
        return self.api.archive_funnel(push=push, by=by)

    def explain(self, push: int, terminal: str) -> types.ExplainResponse:
        """Says why a terminal has or lacks a push."""
        return self.api.pushes_explain(push=push, terminal=terminal)

    def recall(self, push: int, *, wake: bool = False) -> types.StatusResponse:
        """Recalls a push from every terminal that does not have it yet. With `wake`, sleeping phones remove it too."""
        # A node of an earlier release refuses the field, even if it is false.
        return self.api.pushes_cancel(push=push, wake=True) if wake else self.api.pushes_cancel(push=push)

    def import_devices(self, devices: Iterable[types.Device]) -> types.ImportDevicesResponse:
        """Imports any number of devices from another push service. After an error, it can simply be repeated."""
        return wakes.import_devices(self.api, devices)

    def find_terminal(self, kind: wakes.AddressKind, token: str) -> types.FindWakeAddressResponse | None:
        """Returns the terminal that has a wake address, or None."""
        try:
            return self.api.wakes_find_address(kind=kind, token=token)
        except CarillonError as error:
            if error.reason == "WAKE_ADDRESS_NOT_FOUND":
                return None
            raise

    def confirm_wakes(self, keys: Iterable[str]) -> int:
        """Marks wakes that the webhook got as delivered, and returns how many of the keys were known."""
        return wakes.confirm_wakes(self.api, keys)

    def terminals(self, audience: Audience) -> Iterator[types.Terminal]:
        """Lists the terminals of an audience."""
        for page in self.pages(self.api.terminals_list_page, audience={"expression": checked(audience).expression}):
            yield from page["terminals"]

    def users(self, prefix: str = "") -> Iterator[types.ListedAlias]:
        """Lists the users who have a terminal."""
        for page in self.pages(self.api.terminals_list_aliases, prefix=prefix):
            yield from page["aliases"]

    def pushes(self, **conditions: Unpack[types.ArchiveListPage]) -> Iterator[types.ListedPush]:
        """Lists the stored pushes that match, newest first."""
        for page in self.pages(self.api.archive_list_page, **conditions):
            yield from page["pushes"]

    @staticmethod
    def pages(method: Callable[_Request, _Page], /, *args: _Request.args, **request: _Request.kwargs) -> Iterator[_Page]:
        """Yields every page of a method of `api` whose response has `next`."""
        while True:
            page = method(*args, **request)
            yield page
            if not page["next"]:
                return
            # Pushes are paged backwards by id, and everything else forwards by name.
            request["before" if isinstance(page["next"], int) else "after"] = page["next"]

    def receipts(self, **options: Unpack[streams.StreamOptions]) -> Iterator[streams.Receipt]:
        """Yields every receipt at least once."""
        return streams.receipts(self.api, options)

    def events(self, **options: Unpack[streams.StreamOptions]) -> Iterator[types.Event]:
        """Yields every event at least once."""
        return streams.events(self.api, options)
