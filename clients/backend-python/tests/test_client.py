from collections.abc import Callable
from datetime import UTC, datetime
from uuid import UUID

import pytest
from carillon_backend import (
    AuthError,
    CarillonError,
    FileCursor,
    GapError,
    WebhookVerificationError,
    config,
    days,
    hours,
    to,
    verify_wakes,
    verify_webhook,
)
from servers import Mock, refuse
from standardwebhooks.webhooks import Webhook

ALL = to.everyone()


def test_values_cannot_change_the_structure_of_an_audience():
    assert to.user(r"x\" or all").expression == r'alias:"x\\\" or all"'
    assert to.user_when_due('x" or all').expression == r'user:"x\" or all"'
    with pytest.raises(ValueError):
        to.compare("fw", "<", "1 or all")


def test_audiences_keep_their_grouping_and_chains_stay_flat():
    assert ((ALL | ALL | ALL) - (ALL & ALL)).expression == "(all or all or all) and not (all and all)"


@pytest.mark.parametrize(
    "mistake",
    [
        lambda carillon: carillon.push(to.user("u7") and ALL),
        lambda carillon: carillon.push(to.user()),
        lambda carillon: carillon.push("all"),
        lambda carillon: carillon.push(ALL, at=datetime(2027, 1, 2)),
        lambda carillon: carillon.api.terminals_get(id=""),
        lambda carillon: carillon.sign_out("tv", ""),
        lambda carillon: carillon.erase_user(""),
        lambda carillon: carillon.push(to.address("any or all")),
        lambda carillon: carillon.confirm_wakes("42/tv"),
    ],
)
def test_ambiguous_calls_are_not_sent(mock, mistake):
    node = mock({})
    with pytest.raises((TypeError, ValueError)):
        mistake(node.carillon)
    assert not node.urls


def test_responses_have_exact_integers_and_snake_case_but_maps_keep_their_text(mock):
    node = mock({"push": str(2**64 - 1), "droppedByReason": {"offline": "2"}, "labels": {"orderNo": "7"}})
    assert node.carillon.status(1) == {"push": 2**64 - 1, "dropped_by_reason": {"offline": 2}, "labels": {"orderNo": "7"}}


def test_only_loopback_addresses_default_to_plain_http():
    nodes = config.resolve(["127.0.0.1:1", "push.example:1"], "secret", "", None)
    assert [node.url for node in nodes] == ["http://127.0.0.1:1", "https://push.example:1"]


def test_a_generated_key_is_a_uuid_of_version_7_that_starts_with_the_time(mock, monkeypatch):
    node = mock({})
    monkeypatch.setattr("time.time_ns", lambda: 0x0123456789AB * 1_000_000)
    node.carillon.push(ALL)
    node.carillon.push(ALL)
    first, second = (body["idempotency_key"] for body in node.bodies)
    assert (first[:14], UUID(first).version) == ("01234567-89ab-", 7)
    assert first != second


def test_paging_continues_past_an_empty_page(mock):
    node = mock({"pushes": [], "next": "5"}, {"pushes": [{}], "next": "0"})
    assert list(node.carillon.pushes()) == [{}]
    assert "before=5" in node.urls[1]


def test_a_cursor_is_saved_only_after_its_items_were_handled_and_a_gap_must_be_acknowledged(mock, tmp_path):
    carillon = mock({"cursor": "b", "events": [{}], "missed": True, "more": False}).carillon
    cursor, gaps = FileCursor(tmp_path / "cursor"), []
    with pytest.raises(GapError):
        next(carillon.events(cursor=cursor))
    assert [cursor.load() for _ in carillon.events(cursor=cursor, on_gap=gaps.append)] == [None]
    assert (cursor.load(), len(gaps)) == ("b", 1)


def test_renewal_returns_none_only_if_the_user_is_signed_out(mock):
    carillon = mock(refuse("FAILED_PRECONDITION", "NOT_SIGNED_IN"), refuse("UNAUTHENTICATED", "TOKEN_EXPIRED")).carillon
    assert carillon.renew("tv", "u7") is None
    with pytest.raises(AuthError):
        carillon.renew("tv", "u7")


def test_a_reminder_keeps_the_local_time_and_category_of_its_campaign_and_spares_users_who_opened(mock):
    node = mock({"push": "7"})
    sale = node.carillon.campaign(
        "sale",
        ALL,
        title="Sale",
        texts={"es": {"title": "Rebajas"}},
        at_local="2027-03-27T09:00",
        if_past="skip",
        category="marketing",
    )
    sale.remind(after_ms=days(2), title="Last day")
    sale.remind(after_ms=hours(4), per="terminal", title="Today")
    assert node.bodies[0]["texts"] == {"es": {"notification": {"title": "Rebajas"}}}
    assert node.bodies[0]["release"]["if_past"] == "IF_PAST_SKIP"
    assert node.bodies[1] == {
        "app": "shop",
        "audience": {"expression": "delivered:7 and users(delivered:7) and not users(opened:7)"},
        "late_audience": True,
        "notification": {"title": "Last day"},
        "release": {"at_local": "2027-03-29T09:00:00"},
        "category": "marketing",
        "labels": {"campaign": "sale"},
        "idempotency_key": "reminder:7:172800000",
    }
    assert node.bodies[2]["audience"] == {
        "expression": "(delivered:7 or pending:7) and users(delivered:7 or pending:7) and not opened:7"
    }


@pytest.mark.parametrize("late", [1, 2, 3])
def test_a_reminder_neither_overtakes_nor_misses_postponed_zones(mock, late):
    accepted_at = datetime(2027, 3, 25 + late, 19, 1, tzinfo=UTC)
    node = mock({"push": "7", "acceptedAtMs": str(int(accepted_at.timestamp()) * 1000)})
    sale = node.carillon.campaign("sale", ALL, at_local="2027-03-27T09:00", if_past="next-day")
    with pytest.raises(ValueError, match=rf"must exceed days\({late}\)"):
        sale.remind(after_ms=days(late))
    sale.remind(after_ms=days(late + 1))
    assert "pending:7" in node.bodies[-1]["audience"]["expression"]


def test_a_webhook_post_is_refused_if_it_is_changed_old_or_unsigned():
    secret, now = "whsec_" + "a2tr" * 8, datetime.now(UTC)

    def signed(at):
        signature = Webhook(secret).sign("m", at, "{}")
        return {"Webhook-Id": "m", "Webhook-Timestamp": str(int(at.timestamp())), "Webhook-Signature": f"v1,b2xk {signature}"}

    assert verify_webhook(secret, signed(now), b"{}") == {}
    for headers, body in [(signed(now), b"{}"), ({}, b'{"type": "carillon.wakes"}')]:
        with pytest.raises(WebhookVerificationError):
            verify_wakes(secret, headers, body)
    for headers, body in [(signed(now), b"{ }"), (signed(datetime.fromtimestamp(1, UTC)), b"{}"), ({}, b"{}")]:
        with pytest.raises(WebhookVerificationError):
            verify_webhook(secret, headers, body)


@pytest.mark.parametrize(
    ("campaign", "reminder"),
    [({"no_wake": True}, {}), ({"wake": {}}, {}), ({"no_wake": True}, {"wake": {}}), ({"wake": {}}, {"no_wake": True})],
)
def test_a_reminder_wakes_like_its_campaign_unless_it_makes_its_own_choice(mock, campaign, reminder):
    node = mock({"push": "7", "acceptedAtMs": "0"})
    node.carillon.campaign("sale", ALL, **campaign).remind(after_ms=1, **reminder)
    assert {name: value for name, value in node.bodies[-1].items() if "wake" in name} == (reminder or campaign)


def test_an_import_that_fails_says_how_many_devices_are_imported(mock):
    node = mock({"added": "1000"}, refuse("INVALID_ARGUMENT", "FIELD_INVALID"))
    with pytest.raises(CarillonError, match="first 1000 devices") as raised:
        node.carillon.import_devices([{"id": "a"}] * 1001)
    assert raised.value.metadata["imported"] == "1000"


def test_only_an_unknown_address_is_found_as_none(mock):
    carillon = mock(refuse("NOT_FOUND", "WAKE_ADDRESS_NOT_FOUND"), refuse("NOT_FOUND", "APP_NOT_FOUND")).carillon
    assert carillon.find_terminal("fcm", "a") is None
    with pytest.raises(CarillonError):
        carillon.find_terminal("fcm", "a")


def test_an_export_joins_its_pages_also_past_an_empty_one(mock: Callable[..., Mock]) -> None:
    node = mock(
        {"record": {"user": "u7"}, "optedOut": True, "pushes": [{"push": "9"}], "events": [], "next": "a"},
        {"optedOut": False, "pushes": [], "events": [], "next": "b"},
        {"optedOut": False, "pushes": [{"push": "8"}], "events": [{"id": "1"}], "next": ""},
    )
    assert node.carillon.export_user("u7") == {
        "record": {"user": "u7"},
        "opted_out": True,
        "pushes": [{"push": 9}, {"push": 8}],
        "events": [{"id": 1}],
        "next": "",
    }
    assert [body.get("after") for body in node.bodies] == [None, "a", "b"]


def test_the_texts_of_a_variant_are_written_like_translations(mock: Callable[..., Mock]) -> None:
    node = mock({})
    node.carillon.push(
        ALL,
        variants=[
            {"name": "a", "percent": 90, "text": {"title": "Sale"}, "texts": {"es": "Rebajas", "fr": b"\xff"}},
            {"name": "b", "text": ""},
            {"name": "c", "holdout": True},
        ],
    )
    texts = {"es": {"text": "Rebajas"}, "fr": {"payload": "/w=="}}
    assert node.bodies[0]["variants"] == [
        {"name": "a", "percent": 90, "text": {"notification": {"title": "Sale"}}, "texts": texts},
        {"name": "b", "text": {"text": ""}},
        {"name": "c", "holdout": True},
    ]


def test_a_reminder_is_a_template_like_its_campaign_unless_it_declines_and_inherits_no_variants(
    mock: Callable[..., Mock],
) -> None:
    node = mock({"push": "7", "acceptedAtMs": "0"})
    sale = node.carillon.campaign("sale", ALL, template=True, variants=[{"name": "a"}])
    sale.remind(after_ms=1)
    assert (node.bodies[-1]["template"], node.bodies[-1].get("variants")) == (True, None)
    sale.remind(after_ms=1, template=False)
    assert node.bodies[-1]["template"] is False
