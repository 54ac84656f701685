"""The drawn clusters have what `python -m tests.e2e.offline` promises, and its judge can fail. No JVM runs."""

import pytest

from tests.e2e.drawn_runs import DECK
from tests.e2e.offline.drawing import PLAIN, RELEASES, SCRAM, THREADS, Mishap, Security, WayBack, draw
from tests.e2e.offline.judge import across_releases, differences, without_broker

_VIEW = {
    "messages orders-0": "40 0123456789abcdef",
    "offsets orders-0": "7 to 47",
    "replicas orders-0": "[3, 2]",
    "messages last-0": "50 fedcba9876543210",
    "offsets last-0": "0 to 50",
    "replicas last-0": "[3]",
    "group readers orders-0": "12 ",
    "config broker 1 log.retention.ms": "-1",
    "config broker 1 log.segment.delete.delay.ms": "1000",
    "config broker 1 log.message.timestamp.difference.max.ms": "5000",
    "config broker 1 num.recovery.threads.per.data.dir": "1 (default)",
    "config broker 1 zookeeper.connect": "localhost:2181",
    "config topic orders on broker 1 retention.ms": "604800000 (default)",
    "login broker 3 PLAIN:bob:first": "rejected",
    "right bob delete": "denied",
    "new topic": "UnsupportedVersionException",
}
_MOVED = {
    name: value for name, value in _VIEW.items() if "zookeeper" not in name and "difference" not in name
} | {
    "config broker 1 log.segment.delete.delay.ms": "3600000",
    "config broker 1 log.message.timestamp.before.max.ms": "5000",
    "config broker 1 log.message.timestamp.after.max.ms": "5000",
    "config broker 1 num.recovery.threads.per.data.dir": "2 (default)",
    "config broker 1 process.roles": "broker",
    "config broker 1 group.share.max.size": "200 (default)",
    "new topic": "1 partitions of 1",
}


@pytest.mark.parametrize("first", [0, DECK, 1_000 * DECK, 77_777 * DECK])
def test_twelve_seeds_have_every_trait(first: int) -> None:
    clusters = [draw(seed) for seed in range(first, first + DECK)]

    assert {one.release for one in clusters} == set(RELEASES)
    assert {one.security for one in clusters} == set(Security)
    assert {one.mishap for one in clusters} == set(Mishap)
    assert {one.way_back for one in clusters} == set(WayBack)
    assert sum(one.way_back is WayBack.AFTER_START for one in clusters) >= 4
    assert len({one.kept_by for one in clusters}) == 4
    for trait in (
        "target",
        "controllers_of",
        "controllers",
        "is_killed",
        "has_laggard",
        "has_dynamic_listener",
    ):
        assert len({getattr(one, trait) for one in clusters}) == 2, trait
    assert {one.acls is None for one in clusters} == {True, False}
    assert any(change.value is None for one in clusters for change in one.history)
    revoked = {
        login.mechanism for one in clusters for login, is_valid in one.logins().items() if not is_valid
    }
    assert revoked == {SCRAM, PLAIN}


def test_a_seed_always_draws_the_same_cluster() -> None:
    assert draw(5) == draw(5)
    assert len({draw(seed).text() for seed in range(100)}) == 100


def test_every_cluster_has_threads_that_no_single_change_reaches() -> None:
    for seed in range(100):
        last = {one.key: one.value for one in draw(seed).history if one.key in THREADS}
        assert any(int(value or 0) > 2 * THREADS[key] for key, value in last.items())


def test_the_judge_accepts_the_announced_changes_only_in_kraft_mode() -> None:
    assert differences(_VIEW, _MOVED, moved=True) == []
    assert [one.partition(":")[0].split()[-1] for one in differences(_VIEW, _MOVED, moved=False)] == [
        "log.message.timestamp.difference.max.ms",
        "log.segment.delete.delay.ms",
        "process.roles",
        "zookeeper.connect",
    ]


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("messages orders-0", "40 0123456789abcdee"),
        ("messages last-0", None),
        ("offsets orders-0", "0 to 47"),
        ("group readers orders-0", None),
        ("config broker 1 log.retention.ms", None),
        ("config broker 1 log.retention.ms", "604800000 (default)"),
        ("config broker 1 log.retention.bytes", "5"),
        ("config broker 1 log.segment.delete.delay.ms", "0"),
        ("config broker 1 log.message.timestamp.after.max.ms", "3600000 (default)"),
        ("config topic orders on broker 1 retention.ms", "1 (default)"),
        ("login broker 3 PLAIN:bob:first", "accepted"),
        ("right bob delete", "allowed"),
    ],
)
def test_the_judge_names_the_fact_that_differs(name: str, value: str | None) -> None:
    after = {key: one for key, one in {**_MOVED, name: value}.items() if one is not None}

    assert [one.rpartition(": ")[0] for one in differences(_VIEW, after, moved=True)] == [name]


def test_a_return_to_another_release_may_change_only_the_default_format() -> None:
    formats = {
        "config topic orders on broker 1 message.format.version": "2.0-IV1 (default)",
        "config topic old on broker 1 message.format.version": "0.10.2",
    }

    assert (_VIEW | formats).keys() - across_releases(_VIEW | formats).keys() == {next(iter(formats))}


def test_a_lost_broker_costs_only_the_partitions_that_it_had_alone() -> None:
    assert differences(_VIEW, without_broker(_VIEW, 3), moved=True) == [
        "login broker 3 PLAIN:bob:first: rejected before, absent after",
        "messages last-0: 50 fedcba9876543210 before, 0 e3b0c44298fc1c14 after",
        "offsets last-0: 0 to 50 before, 0 to 0 after",
        "replicas last-0: [3] before, [1] after",
        "replicas orders-0: [3, 2] before, [2] after",
    ]
