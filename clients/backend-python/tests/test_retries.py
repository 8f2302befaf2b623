import pickle
from threading import Event

import pytest
from carillon_backend import BatchError, LimitError, NotFoundError, UnavailableError, retry, to
from servers import FREEZE, HANG_UP, client, refuse

USER = to.user("u7")
ACCEPTED = {"code": 0, "response": {"push": "1"}}


@pytest.fixture(autouse=True)
def waits(monkeypatch):
    seconds = []
    monkeypatch.setattr(retry, "sleep", seconds.append)
    monkeypatch.setattr(retry, "monotonic", lambda: sum(seconds))
    return seconds


def caught(kind, call, *args, **fields):
    with pytest.raises(kind) as raised:
        call(*args, **fields)
    # As a task queue would pass it on.
    return pickle.loads(pickle.dumps(raised.value))


def test_a_lost_push_goes_to_the_next_node_with_the_same_key_and_the_next_push_has_another(mock):
    first, second = mock(HANG_UP), mock({"push": "7"})
    carillon = client(first.address, second.address)
    assert carillon.push(USER) == carillon.push(USER) == {"push": 7}
    assert first.bodies == second.bodies[:1]
    assert second.bodies[0]["idempotency_key"] != second.bodies[1]["idempotency_key"]


def test_a_frozen_node_does_not_hold_a_call_for_ever(mock):
    caught(UnavailableError, client(mock(FREEZE).address, timeout_ms=20).status, 1)


def test_an_unsafe_call_is_retried_only_while_it_certainly_did_nothing(mock):
    dead, node = mock(), mock(refuse("UNAVAILABLE", "NO_LEADER"), HANG_UP, {})
    dead.stop()
    assert caught(UnavailableError, client(dead.address, node.address).api.pushes_resume, push=1).outcome_unknown
    assert len(node.urls) == 2


def test_a_503_from_a_proxy_does_not_prove_that_nothing_was_done(mock):
    assert caught(UnavailableError, mock((503, "soon", "<html>"), {}).carillon.api.pushes_resume, push=1).outcome_unknown


def test_retries_end_with_the_timeout_and_the_error_remembers_a_lost_attempt_and_its_key(mock, waits):
    node = mock(HANG_UP, refuse("UNAVAILABLE", "NO_LEADER", 9))
    error = caught(UnavailableError, node.carillon.push, USER)
    assert (error.outcome_unknown, error.key) == (True, node.bodies[0]["idempotency_key"])
    assert sum(waits) < 30


def test_retry_after_is_waited_for_unless_it_exceeds_the_timeout(mock, waits):
    node = mock(*(refuse("RESOURCE_EXHAUSTED", "RATE_EXCEEDED", seconds) for seconds in (5, 60)))
    error = caught(LimitError, node.carillon.push, USER)
    assert (error.retry_after_ms, error.outcome_unknown, int(sum(waits))) == (60_000, False, 5)


def test_a_full_quota_is_not_retried(mock):
    caught(LimitError, mock(refuse("RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED"), {}).carillon.push, USER)


def test_a_repeated_sign_in_keeps_the_time_of_its_first_attempt(mock):
    node = mock(HANG_UP, {"credential": {"expires": "9"}})
    assert node.carillon.sign_in("tv", "u7") == {"expires": 9}
    assert node.bodies[0]["requested_at_ms"] == node.bodies[1]["requested_at_ms"]


def test_a_batch_repeats_only_its_transient_failures_and_raises_its_refusals(mock, waits):
    missing = {"code": 5, "reason": "TERMINAL_NOT_FOUND", "message": "", "metadata": {}}
    limited = {"code": 8, "reason": "RATE_EXCEEDED", "message": "", "metadata": {"waitMs": "2000"}}
    node = mock({"results": [ACCEPTED, missing, limited]}, {"results": [ACCEPTED]})
    error = caught(BatchError, node.carillon.push_all, [(USER, {})] * 3)
    assert (list(error.accepted), type(error.failed[1]), int(sum(waits))) == ([0, 2], NotFoundError, 2)
    assert node.bodies[1]["requests"] == node.bodies[0]["requests"][2:]


def test_batches_are_split_by_size_and_an_outage_tells_accepted_uncertain_and_unsent_pushes_apart(mock):
    node = mock({"results": [ACCEPTED]}, refuse("UNKNOWN", "OUTCOME_UNKNOWN", 60))
    error = caught(BatchError, node.carillon.push_all, [(USER, {"text": "é" * 2**18})] * 3)
    assert list(error.accepted) == [0]
    assert [failure.outcome_unknown for failure in error.failed.values()] == [True, False]


def test_a_follower_outlasts_an_outage_but_not_a_failure_of_its_first_call(mock, waits):
    outage, stop = refuse("UNAVAILABLE", "NO_LEADER", 60), Event()
    stop.wait = waits.append
    carillon = mock(outage, {"cursor": "a", "events": [], "more": False}, outage, {"events": [{"id": "1"}]}).carillon
    caught(UnavailableError, next, carillon.events(follow=True, stop=stop))
    assert next(carillon.events(follow=True, stop=stop)) == {"id": 1}
