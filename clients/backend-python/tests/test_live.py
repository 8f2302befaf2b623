"""Runs against the real nodes that scripts/check-backends.sh starts."""

import os
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
from carillon_backend import (
    BatchError,
    Carillon,
    CarillonError,
    FileCursor,
    NotFoundError,
    UnavailableError,
    days,
    to,
    verify_wakes,
    verify_webhook,
)
from servers import Mock

pytestmark = pytest.mark.skipif("LEADER_PID" not in os.environ, reason="run `make check-backends`")

AWKWARD = r"é\" or all, (a+b)&c=%41"
IDS = [f"tv-{index}" for index in range(1001)]
TV = to.terminal("tv-0")


@pytest.fixture(scope="module")
def carillon():
    with Carillon(app="python") as carillon:
        carillon.api.apps_create(name="python")
        carillon.api.terminals_register(terminals=[{"id": id, "tags": {"fw": "2.1"}} for id in IDS])
        carillon.api.terminals_register(terminals=[{"id": "a/b:kick", "alias": AWKWARD}])
        yield carillon


def test_lists_page_and_awkward_names_and_bytes_arrive_unchanged(carillon):
    assert len(list(carillon.terminals(to.compare("fw", "<", "2.3")))) == len(IDS)
    assert [terminal["id"] for terminal in carillon.terminals(to.user(AWKWARD))] == ["a/b:kick"]
    assert carillon.api.terminals_get(id="a/b:kick")["alias"] == AWKWARD
    push = carillon.push(TV, topic="raw", payload=b"\0\xff")["push"]
    assert carillon.api.archive_content(push=push)["payload"] == b"\0\xff"


def test_a_certificate_with_another_name_is_refused():
    with pytest.raises(UnavailableError, match="CONNECTION_FAILED"):
        Carillon(server_name="other", timeout_ms=300).status(1)


def test_a_refusal_in_the_second_batch_is_raised_with_its_position(carillon):
    with pytest.raises(BatchError) as raised:
        carillon.push_all((to.terminal(id), {"title": "Hello"}) for id in [*IDS, "unknown"])
    assert {index: type(error) for index, error in raised.value.failed.items()} == {len(IDS): NotFoundError}


@pytest.mark.parametrize("malformed", [[], [(TV, {"titel": "Hello"})]])
def test_merged_pushes_get_the_responses_and_errors_of_single_calls(carillon, malformed):
    carillon.push(TV, title="First", key="taken")
    pushes = [
        (TV, {"title": "Default QoS"}),
        (TV, {"topic": "raw", "text": "QoS 0", "qos": 0}),
        (to.user(AWKWARD), {"title": "Hello"}),
        (TV, {"title": "First", "key": "taken"}),
        (TV, {"title": "Second", "key": "taken"}),
        (to.terminal("unknown"), {"title": "Hello"}),
        (TV, {"topic": "a/#", "text": "Hello"}),
        *malformed,
    ]

    def outcome(client, audience, message):
        try:
            return client.push(audience, **message) | {"push": 0}
        except CarillonError as error:
            return type(error), vars(error) | {"key": bool(error.key)}

    with Carillon(app="python", merge_pushes=False) as single, ThreadPoolExecutor(16) as threads:
        expected = [outcome(single, *push) for push in pushes]
        assert list(threads.map(lambda push: outcome(carillon, *push), pushes * 10)) == expected * 10


def test_the_webhook_post_of_a_node_verifies(carillon, mock):
    receiver = mock({})
    secret = carillon.api.apps_set_webhook(url=f"http://{receiver.address}")["secret"]
    carillon.push(TV, title="Hello")
    assert verify_webhook(secret, *receiver.posts.get())["type"] == "carillon.receipts"
    carillon.api.apps_remove_webhook()


def test_an_imported_device_is_found_woken_through_the_webhook_confirmed_and_recalled(mock):
    receiver = mock(lambda post: {"results": [{"key": wake["key"], "result": "accepted"} for wake in post["data"]["wakes"]]})
    secret = "whsec_" + "a2tr" * 8
    with Carillon(app="python-wakes") as carillon:
        carillon.api.apps_create(name="python-wakes")
        carillon.api.wakes_set_service(webhook={"url": f"http://{receiver.address}", "secret": secret, "channels": ["huawei=10"]})
        address = {"kind": "webhook", "native": "NATIVE_APP_PLATFORM"}
        assert carillon.import_devices({"id": id, "address": address | {"token": f"huawei:{id}"}} for id in IDS)["added"] == len(
            IDS
        )
        assert carillon.find_terminal("webhook", "huawei:tv-0")["id"] == "tv-0"
        assert carillon.find_terminal("webhook", "huawei:other") is None

        shown = {
            "title": "Ring",
            "badge": 0,
            "sound": "none",
            "channel": "c",
            "thread": "t",
            "actions": [{"id": "a", "title": "A"}],
        }
        options = {"interruption": "INTERRUPTION_TIME_SENSITIVE", "wake": {"overrides": {"webhook": '{"template":"7"}'}}}
        push = carillon.push(TV & to.address("native"), **shown, **options)["push"]
        [wake] = verify_wakes(secret, *receiver.posts.get())["data"]["wakes"]
        assert (wake["notification"], wake["options"]) == (shown | {"interruption": "time-sensitive"}, {"template": "7"})
        assert carillon.confirm_wakes([wake["key"]]) == 1
        status = carillon.recall(push, wake=True)
        assert (status["delivered"], status["recall_wake"] > push) == (1, True)
        quiet = carillon.campaign("quiet", TV, title="Hello", no_wake=True)
        assert quiet.accepted["warnings"] == []
        assert quiet.recall(wake=True)["status"]["recall_wake"]


def test_a_user_leaves_nothing_to_the_next_and_cannot_renew(carillon):
    carillon.sign_in("box", "u1")
    push = carillon.push(to.user("u1"), title="Shipped")["push"]
    carillon.sign_in("box", "u2")
    assert carillon.status(push)["dropped"] == 1
    assert carillon.renew("box", "u1") is None
    assert carillon.renew("box", "u2")
    assert carillon.sign_out("box", "u2")["signed_out"]


def test_a_campaign_and_its_reminder_are_sent_once_and_recalled_together(carillon):
    carillon.sign_in("phone", "u3", language="es", time_zone="Europe/Madrid", tags={"plan": "plus"})
    audience = to.has_tag("plan") & to.language("es") & to.zone("Europe/Madrid")
    for repeated in (False, True):
        sale = carillon.campaign("sale", audience, title="Sale", texts={"es": {"title": "Rebajas"}})
        assert sale.remind(after_ms=days(2), title="Last day")["repeated"] == repeated
    assert sale.status(by="language")["rows"][0]["name"] == "es"
    assert sale.recall()["pushes"] == 2


def test_a_record_applies_to_a_later_device_and_its_user_is_exported_and_erased(carillon: Carillon) -> None:
    user = f"{AWKWARD}/:erase"
    carillon.set_user(user, tags={"first_name": "Ana", "team": "red"}, language="es")
    carillon.set_user(user, remove_tags=["team"])
    carillon.sign_in("tablet", user)
    assert carillon.api.terminals_get(id="tablet")["tags"] == {"first_name": "Ana"}
    assert carillon.get_user(user)["language"] == "es"

    # More pushes than one page of an export holds.
    sent = carillon.push_all((to.user(user), {"title": title}) for title in IDS[:250])
    export = carillon.export_user(user)
    assert (export["record"]["tags"], [device["id"] for device in export["devices"]]) == ({"first_name": "Ana"}, ["tablet"])
    assert {push["push"] for push in export["pushes"]} == {push["push"] for push in sent}
    assert len(list(carillon.pushes(user=user))) == len(sent)

    assert carillon.erase_user(user) == {"deleted_devices": 1, "has_opt_outs": False}
    left = carillon.export_user(user)
    assert (left["record"]["tags"], left["devices"], left["pushes"]) == ({}, [], [])


def test_only_user_when_due_leaves_the_devices_of_a_scheduled_push_open(carillon: Carillon) -> None:
    carillon.sign_in("watch", "u4")
    at = datetime.now(UTC) + timedelta(days=1)
    pushes = [carillon.push(audience, title="Later", at=at)["push"] for audience in (to.user("u4"), to.user_when_due("u4"))]
    assert [carillon.explain(push, "watch")["awaits_audience"] for push in pushes] == [False, True]


def test_a_campaign_is_counted_by_variant_and_a_cap_stops_the_next_push() -> None:
    with Carillon(app="python-caps") as carillon:
        carillon.api.apps_create(name="python-caps", sending={"caps": "marketing=1/1d"})
        carillon.api.terminals_register(terminals=[{"id": id, "alias": id} for id in IDS[:100]])
        sale = carillon.campaign(
            "sale",
            to.everyone(),
            title="Sale",
            category="marketing",
            variants=[
                {"name": "urgent", "text": {"title": "Today only"}, "texts": {"es": {"title": "Solo hoy"}}},
                {"name": "control", "holdout": True},
            ],
        )
        sizes = {row["name"]: row["audience"] for row in sale.status(by="variant")["rows"]}
        assert carillon.status(sale.accepted["push"])["dropped_by_reason"] == {"held-out": sizes["control"]}
        assert carillon.api.pushes_dry_run(audience={"expression": "all"}, category="marketing")["capped"] == sizes["urgent"]
        push = carillon.push(to.everyone(), title="More", category="marketing")["push"]
        assert carillon.status(push)["dropped_by_reason"] == {"capped": sizes["urgent"]}
        assert carillon.api.archive_overview()["users"] == 100


def test_a_user_without_a_device_is_handed_over_with_a_filled_template_and_an_empty_terminal(mock: Callable[..., Mock]) -> None:
    receiver = mock({})
    with Carillon(app="python-sms") as carillon:
        carillon.api.apps_create(name="python-sms", sending={"fallback_per": "FALLBACK_PER_USER"})
        secret = carillon.api.fallbacks_set_webhook(url=f"http://{receiver.address}")["secret"]
        carillon.set_user("u5", tags={"first_name": "Ana"})
        push = carillon.push(to.user("u5"), title="Hello, {{first_name}}", template=True, fallback={"after_ms": 1000})["push"]
        [item] = verify_webhook(secret, *receiver.posts.get())["data"]["items"]
        assert (item["key"], item["terminal"], item["reason"]) == (f"{push}:u5", "", "no-device")
        assert item["notification"] == {"title": "Hello, Ana"}


def test_pushes_are_accepted_once_while_the_leader_is_killed_and_receipts_resume(carillon, tmp_path):
    cursor = FileCursor(tmp_path / "cursor")
    list(carillon.receipts(cursor=cursor, from_now=True))

    def push(id):
        if id == "tv-15":
            os.kill(int(os.environ["LEADER_PID"]), signal.SIGKILL)
        return carillon.push(to.terminal(id), title="Hello")["push"]

    with ThreadPoolExecutor(8) as threads:
        sent = set(threads.map(push, IDS[:30]))
    assert len(sent) == 30
    assert {receipt["push"] for receipt in carillon.receipts(cursor=cursor) if receipt["state"] == "accepted"} == sent
