import os
import signal
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier, Event, main_thread

import pytest
from carillon_backend import CarillonError, InvalidRequestError, LimitError, NotFoundError, merge, retry, to
from servers import HANG_UP, client, refuse

USER = to.user("u7")
HOLD_S = merge._HOLD_S
MALFORMED = refuse("INVALID_ARGUMENT", "REQUEST_MALFORMED")


def accept(body):
    """Accepts every push, with its text as its id."""
    if "requests" in body:
        return {"results": [{"code": 0, "response": accept(push)} for push in body["requests"]]}
    return {"push": body["text"]}


def refused(code, reason, **metadata):
    return {"code": code, "reason": reason, "message": "refused", "metadata": metadata}


def results(by_text):
    return lambda body: {"results": [by_text[push["text"]] for push in body["requests"]]}


def by_text(pushes):
    return {push["text"]: push for push in pushes}


@pytest.fixture(autouse=True)
def waits(monkeypatch):
    # Unless a test says otherwise, a batch waits until it has two pushes, or a request ends.
    monkeypatch.setattr(merge, "_HOLD_S", 3600)
    monkeypatch.setattr(merge, "_PUSHES_MAX", 2)
    seconds = []
    monkeypatch.setattr(retry, "sleep", seconds.append)
    monkeypatch.setattr(retry, "monotonic", lambda: sum(seconds))
    return seconds


@pytest.fixture
def threads():
    with ThreadPoolExecutor(8) as threads:
        yield threads


@pytest.fixture
def busy(mock, threads):
    """Starts a server that holds its client's first push until `release` is set, and then gives these replies."""
    release = Event()

    def start(*replies, others=(), **options):
        node = mock(lambda body: release.wait() and accept(body), *replies)
        node.carillon, node.release = client(node.address, *others, **options), release
        threads.submit(node.carillon.push, USER, text="0")
        node.posts.get()
        return node

    yield start
    release.set()


def outcome(carillon, text):
    try:
        return carillon.push(USER, text=text)["push"]
    except CarillonError as error:
        return error


def pushes(threads, node, texts="12"):
    return list(threads.map(lambda text: outcome(node.carillon, text), texts))


def on_waiting(monkeypatch, node, action):
    """Calls `action` in the thread of the next push that starts to wait."""
    batch = merge._Batch(node.carillon._transport.budget())
    wait, actions = batch.due.wait, [action]
    monkeypatch.setattr(batch.due, "wait", lambda timeout: (actions and actions.pop()(), wait(timeout)))
    node.carillon._merger._queue._waiting = batch


def interrupt():
    raise KeyboardInterrupt


def test_lone_pushes_are_single_calls_that_do_not_wait(mock):
    node = mock(accept)
    assert [outcome(node.carillon, text) for text in "12"] == [1, 2]
    assert node.urls == ["/v1/pushes"] * 2


def test_concurrent_pushes_share_bounded_requests_gain_no_fields_and_get_their_own_responses(busy, threads):
    # A batch that ended early would release the next before it is full.
    both = Barrier(2)
    node = busy(lambda body: (both.wait(), accept(body))[1])
    assert pushes(threads, node, "1234") == [1, 2, 3, 4]
    assert node.urls[1:] == ["/v1/pushes:batch"] * 2
    assert node.bodies[1]["requests"][0].keys() == node.bodies[0].keys() == {"app", "audience", "text", "idempotency_key"}


def test_without_merge_pushes_each_push_has_its_own_request(busy, threads):
    node = busy(accept, merge_pushes=False)
    assert pushes(threads, node) == [1, 2]
    assert node.urls == ["/v1/pushes"] * 3


@pytest.mark.parametrize(
    ("audience", "message"), [(USER | to.everyone(), {}), (USER, {"body": "é" * 4096}), (USER, {"now_or_never": True})]
)
def test_a_push_that_may_take_long_is_not_merged(busy, audience, message):
    assert busy(accept).carillon.push(audience, text="1", **message) == {"push": 1}


def test_a_stuck_request_holds_a_later_push_only_briefly(busy, monkeypatch):
    monkeypatch.setattr(merge, "_HOLD_S", HOLD_S)
    node = busy(accept, timeout_ms=3_600_000)
    assert outcome(node.carillon, "1") == 1
    assert node.urls == ["/v1/pushes"] * 2


def test_the_end_of_a_request_releases_the_waiting_push(busy, monkeypatch):
    node = busy(accept)
    on_waiting(monkeypatch, node, node.release.set)
    assert outcome(node.carillon, "1") == 1


def test_a_refusal_in_a_batch_is_the_error_of_its_own_call_only(busy, threads):
    node = busy(results({"1": refused(5, "TERMINAL_NOT_FOUND", id="tv"), "2": {"code": 0, "response": {"push": "2"}}}))
    error, other = pushes(threads, node)
    assert (type(error), error.code, error.reason, error.metadata) == (
        NotFoundError,
        "NOT_FOUND",
        "TERMINAL_NOT_FOUND",
        {"id": "tv"},
    )
    assert error.key == by_text(node.bodies[1]["requests"])["1"]["idempotency_key"]
    assert (error.outcome_unknown, error.retry_after_ms, other, len(node.urls)) == (False, 0, 2, 2)


def test_a_rate_limit_in_a_batch_is_waited_for_in_whole_seconds_unless_it_exceeds_the_timeout(busy, threads, waits):
    node = busy(
        results({"1": refused(8, "RATE_EXCEEDED", waitMs="1200"), "2": refused(8, "RATE_EXCEEDED", waitMs="59001")}), accept
    )
    retried, error = pushes(threads, node)
    assert (retried, error.retry_after_ms, [int(seconds) for seconds in waits]) == (1, 60_000, [2])


def test_a_push_over_a_quota_is_sent_alone_to_learn_its_delay_and_an_unknown_outcome_is_remembered(busy, threads, waits):
    refusals = {"1": refused(8, "QUOTA_EXCEEDED"), "2": refused(2, "OUTCOME_UNKNOWN")}
    node = busy(results(refusals), refuse("RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED", 60))
    errors = [(type(error), error.retry_after_ms, error.outcome_unknown) for error in pushes(threads, node)]
    assert (errors, len(waits)) == ([(LimitError, 60_000, False), (LimitError, 60_000, True)], 1)


@pytest.mark.parametrize(
    "reply",
    [
        refuse("RESOURCE_EXHAUSTED", "TOO_MANY_CALLS", 1),
        results({"1": refused(8, "TOO_MANY_CALLS"), "2": refused(14, "NO_LEADER")}),
    ],
)
def test_if_a_busy_node_refuses_a_batch_each_push_waits_before_it_is_retried(busy, threads, waits, reply):
    assert (list(pushes(threads, busy(reply, accept))), [int(seconds) for seconds in waits]) == ([1, 2], [1, 1])


@pytest.mark.parametrize(
    ("reply", "outcome_unknown"),
    [
        (MALFORMED, False),
        (refuse("RESOURCE_EXHAUSTED", "REQUEST_TOO_LARGE"), False),
        ((413, 0, ""), True),
        ({"results": []}, True),
    ],
)
def test_the_pushes_of_a_refused_batch_are_sent_alone_immediately(busy, threads, waits, reply, outcome_unknown):
    node = busy(reply, lambda body: MALFORMED if body["text"] == "1" else accept(body))
    error, other = pushes(threads, node)
    assert (type(error), error.outcome_unknown, other, waits) == (InvalidRequestError, outcome_unknown, 2, [])
    assert by_text(node.bodies[2:]) == by_text(node.bodies[1]["requests"])


def test_the_pushes_of_a_lost_batch_go_to_the_next_node_with_the_same_keys(busy, mock, threads):
    second = mock(accept)
    first = busy(HANG_UP, others=[second.address])
    assert pushes(threads, first) == [1, 2]
    assert by_text(second.bodies) == by_text(first.bodies[1]["requests"])


def test_an_outage_gives_each_call_of_a_batch_its_own_error(busy, threads):
    node = busy(refuse("UNKNOWN", "OUTCOME_UNKNOWN", 60))
    errors = [(error.key, error.outcome_unknown, error.retry_after_ms) for error in pushes(threads, node)]
    sent = by_text(node.bodies[1]["requests"])
    assert errors == [(sent[text]["idempotency_key"], True, 60_000) for text in "12"]


def test_if_the_sender_of_a_batch_is_interrupted_the_other_pushes_are_sent_alone(busy, threads, monkeypatch):
    node, waiting = busy(lambda _: signal.pthread_kill(main_thread().ident, signal.SIGUSR1) or HANG_UP, accept), Event()
    on_waiting(monkeypatch, node, waiting.set)
    other = threads.submit(outcome, node.carillon, "1")
    waiting.wait()
    # SIGINT is ignored if the tests run in the background.
    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        outcome(node.carillon, "2")
    signal.signal(signal.SIGUSR1, previous)
    assert other.result() == 1
    assert node.bodies[2:] == node.bodies[1]["requests"][:1]


def test_a_push_that_is_interrupted_while_it_waits_is_not_sent_later(busy, threads, monkeypatch):
    node = busy(accept)
    on_waiting(monkeypatch, node, interrupt)
    with pytest.raises(KeyboardInterrupt):
        outcome(node.carillon, "9")
    assert pushes(threads, node) == [1, 2]
    assert [by_text(body["requests"]).keys() for body in node.bodies[1:]] == [{"1", "2"}]


def test_a_forked_process_waits_neither_for_the_requests_nor_for_the_lock_of_its_parent(busy):
    node = busy(accept)
    with node.carillon._merger._queue._lock:
        if (child := os.fork()) == 0:
            try:
                os._exit(outcome(node.carillon, "7"))
            finally:
                os._exit(1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
