"""What `quorum status` and the log say of fenced brokers, rare heartbeats, shared addresses and unenforced ACLs."""

from typing import Any

import attrs
import pytest
import trio
import trio.testing
from structlog.testing import capture_logs

from quorate.controller.findings import (
    FORGET_AFTER_MS,
    MAX_REMEMBERED,
    MAX_TIMES_LOGGED,
    FindingsLog,
    HealthProblem,
)
from quorate.controller.findings_watch import FindingsWatch
from quorate.metadata.acls.permissions import Operation
from quorate.metadata.protocol.brokers import Listener, UnregisterBrokerRequest
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.controller.cluster_state import config
from tests.controller.hosted_controller import HostedController
from tests.controller.stepped_controller import create, data_batch, registration
from tests.network.security.rights import acl_records, on_topic

SESSION_MS = 9_000


def leading(*broker_ids: int, **settings: Any) -> HostedController:
    node = HostedController(config(**settings))
    node.lead()
    node.start_brokers(*broker_ids)
    return node


def findings(node: HostedController) -> list[HealthProblem]:
    return FindingsWatch(node.config, node.machine).findings()


def texts(node: HostedController, word: str) -> list[str]:
    return [one.text for one in findings(node) if word in one.text]


def beat_after(node: HostedController, *gaps_ms: int) -> None:
    for gap_ms in gaps_ms:
        node.pass_time(gap_ms)
        node.call(node.heartbeat(1))


# --- all brokers are fenced


def test_a_cluster_without_brokers_or_with_an_unfenced_one_has_no_findings() -> None:
    assert findings(leading()) == []
    node = leading(1, 2)
    beat_after(node, 5_000, 5_000)
    assert node.is_fenced(2)
    assert findings(node) == []


def test_the_expiry_of_all_sessions_is_an_outage_until_a_broker_returns() -> None:
    node = leading(1, 2)
    node.pass_time(SESSION_MS + 10)
    (found,) = findings(node)
    assert found.is_outage
    assert found.text.startswith("All brokers are fenced (ids 1, 2)")
    assert "from broker 1, 2 within broker.session.timeout.ms (9000 ms)" in found.text

    node.call(node.heartbeat(2))
    assert findings(node) == []


@pytest.mark.parametrize("leads", [False, True])
def test_brokers_that_were_stopped_on_purpose_are_a_warning(leads: bool) -> None:
    node = leading(1)
    beat_after(node, SESSION_MS + 10)  # an expiry that is over
    if leads:
        node.call(create("t"))
    node.call(node.heartbeat(1, want_shut_down=True))
    node.pass_time(3 * SESSION_MS)
    (found,) = findings(node)
    assert (found.is_outage, found.is_logged) == (False, True)
    assert found.text.startswith("All brokers are fenced (id 1)")


def test_the_first_broker_is_not_logged_while_it_starts() -> None:
    node = leading()
    node.call(registration(1))
    assert [(one.is_outage, one.is_logged) for one in findings(node)] == [(False, False)]


def test_a_broker_whose_unfencing_is_not_committed_yet_is_not_reported() -> None:
    node = leading()
    node.call(registration(1))
    node.submit(node.heartbeat(1))
    node.turn()
    assert not node.is_fenced(1)
    assert findings(node) == []


def test_only_the_active_controller_judges_brokers_and_a_new_one_only_warns() -> None:
    node, successor = leading(1), HostedController()
    node.pass_time(SESSION_MS + 10)
    successor.follow(node)
    assert findings(successor) == []
    successor.lead(2)
    assert [(one.is_outage, one.is_logged) for one in findings(successor)] == [(False, True)]


# --- rare heartbeats


@pytest.mark.parametrize("gaps_ms", [(15_000, 15_000), (15_000, 100, 15_000), (9_001, 8_999, 9_001)])
def test_heartbeats_that_are_rarer_than_the_session_are_reported_with_the_keys(
    gaps_ms: tuple[int, ...],
) -> None:
    node = leading(1)
    beat_after(node, *gaps_ms)
    (found,) = findings(node)
    assert not found.is_outage
    assert found.text.startswith(
        f"Broker 1 is fenced again and again: its heartbeats arrive {gaps_ms[0]} ms apart"
    )
    assert "Lower broker.heartbeat.interval.ms" in found.text
    assert "raise broker.session.timeout.ms on the controllers" in found.text


@pytest.mark.parametrize(
    "gaps_ms", [(8_000,) * 4, (60_000,), (60_000, 2_000, 2_000, 60_000), (15_000, 15_000, 2_000, 2_000)]
)
def test_single_pauses_and_heartbeats_within_the_session_are_not_reported(gaps_ms: tuple[int, ...]) -> None:
    node = leading(1)
    beat_after(node, *gaps_ms)
    assert findings(node) == []


def test_pauses_of_the_controller_are_not_blamed_on_a_broker() -> None:
    node = leading(1)
    for _ in range(3):
        node.now_ms += 20_000
        node.turn()
        node.call(node.heartbeat(1))
    assert findings(node) == []


def test_rare_heartbeats_are_reported_between_two_of_them_but_not_after_the_last() -> None:
    node = leading(1)
    beat_after(node, 15_000, 15_000)
    node.pass_time(14_000)
    assert texts(node, "again and again")
    node.pass_time(16_000)
    assert not texts(node, "again and again")


# --- shared addresses


def start_at(node: HostedController, broker_id: int, *addresses: tuple[str, int]) -> None:
    listeners = tuple(
        Listener(name=f"L{broker_id}N{number}", host=host, port=port, security_protocol=0)
        for number, (host, port) in enumerate(addresses)
    )
    node.call(attrs.evolve(registration(broker_id), listeners=listeners))
    assert not node.call(node.heartbeat(broker_id)).is_fenced


@pytest.mark.parametrize(
    ("first", "second", "shown"),
    [("a", "a", "a:1"), ("kafka.example", "KAFKA.example.", "kafka.example:1"), ("::1", "0:0::1", "[::1]:1")],
)
def test_an_address_of_two_unfenced_brokers_is_reported(first: str, second: str, shown: str) -> None:
    node = leading()
    start_at(node, 1, (first, 1), ("own", 1), ("own", 1))
    start_at(node, 2, (first, 2), (second, 1))
    watch = FindingsWatch(node.config, node.machine)
    (found,) = watch.findings()
    assert not found.is_outage
    assert found.text.startswith(f"Brokers 1, 2 advertise the same address, {shown},")

    node.call(node.heartbeat(1, want_fence=True))
    assert watch.findings() == []


def test_findings_are_few_short_lines_whatever_brokers_register() -> None:
    node = leading()
    for broker_id in range(1, 16):
        start_at(node, broker_id, *[("a\nb\u2028" + "\U0001f600" * 2_000, port) for port in range(1, 16)])
    for _ in range(2):
        node.pass_time(15_000)
        for broker_id in range(1, 16):
            node.call(node.heartbeat(broker_id))

    text = "\n".join(one.text for one in findings(node))
    assert len(text.splitlines()) == len(findings(node)) == 22
    assert len(text.encode()) < 16_000
    assert "Brokers share 5 more addresses." in text
    assert "broker 11, 12, 13, 14, 15 are as rare" in text


# --- ACLs


def add_acl(node: HostedController) -> None:
    node.log.append(data_batch(node.log_end, 1, [*acl_records([on_topic(Operation.READ, "orders")])]))
    node.commit()


@pytest.mark.parametrize("has_authorizer", [False, True])
def test_a_standby_with_acls_and_no_authorizer_warns(has_authorizer: bool) -> None:
    node = HostedController(config(authorizer_class=STANDARD_AUTHORIZER if has_authorizer else ""))
    node.follow(leading())
    assert findings(node) == []
    add_acl(node)
    found = [(one.is_outage, "authorizer.class.name" in one.text) for one in findings(node)]
    assert found == ([] if has_authorizer else [(False, True)])


# --- the log


async def logged(logs: list[Any]) -> list[str]:
    await trio.sleep(1)
    lines = [one["event"][:30] for one in logs if one["log_level"] == "warning"]
    logs.clear()
    return lines


@pytest.mark.parametrize("at_start", [True, False])
async def test_the_log_has_unenforced_acls_once(
    at_start: bool, nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    node, leader = HostedController(), leading()
    with capture_logs() as logs:
        nursery.start_soon(FindingsWatch(node.config, node.machine).run)
        assert await logged(logs) == []
        node.log = [*leader.log]
        if not at_start:
            node.commit()
            assert await logged(logs) == []
        add_acl(node)
        assert await logged(logs) == ["Controller 3000 holds ACLs (1 "]
        node.lead(2).start_brokers(1)
        assert await logged(logs) == []


async def test_the_log_has_each_finding_about_brokers_when_it_appears(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    node = leading(1)
    with capture_logs() as logs:
        nursery.start_soon(FindingsWatch(node.config, node.machine).run)
        start_at(node, 2, ("host-1", 9092))
        assert await logged(logs) == ["Brokers 1, 2 advertise the sam"]
        node.call(UnregisterBrokerRequest(broker_id=2))
        node.pass_time(15_000)
        assert await logged(logs) == ["All brokers are fenced (id 1),"]
        beat_after(node, 0, 15_000)
        assert await logged(logs) == ["Broker 1 is fenced again and a"]


def test_a_finding_that_comes_and_goes_is_logged_a_few_times_and_again_after_a_long_absence() -> None:
    log, one = FindingsLog(), [HealthProblem("subject", "Text.")]
    assert log.news(one, 0) == ["Text."]
    assert log.news(one, 2 * FORGET_AFTER_MS) == []
    times_ms = range(2 * FORGET_AFTER_MS, 5 * FORGET_AFTER_MS, 15_000)
    lines = [line for now_ms in times_ms for line in (*log.news([], now_ms), *log.news(one, now_ms + 9_000))]
    assert len(lines) == MAX_TIMES_LOGGED - 1
    assert "only `quorate quorum status` reports it" in lines[-1]

    assert log.news([], 5 * FORGET_AFTER_MS) == []
    assert log.news(one, 6 * FORGET_AFTER_MS) == ["Text."]


def test_ever_new_findings_fill_neither_the_log_nor_the_memory() -> None:
    log = FindingsLog()
    lines = [log.news([HealthProblem((turn, n), "") for n in range(20)], turn) for turn in range(100)]
    assert sum(map(len, lines)) == MAX_REMEMBERED
    assert log.news([HealthProblem("later", "Text.")], 2 * FORGET_AFTER_MS) == ["Text."]
