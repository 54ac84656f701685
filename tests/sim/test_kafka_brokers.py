"""No world's controllers say anything that would end one of Apache Kafka's brokers; the model notices if they do."""

import itertools
from collections import Counter

import attrs
import pytest

from quorate.metadata.ids import NodeId, Offset
from quorate.raft.core import replication
from quorate.raft.core.core import RaftCore
from quorate.raft.core.messages import FetchRequest, FetchResponse
from quorate.raft.core.roles import Leader
from quorate.sim.options import generate_options
from quorate.sim.world import World
from tests.rigs.sizes import FULL
from tests.sim.strict_broker import Encoder, watch

SEEDS = range(40)
ENOUGH = Counter({"new epoch": 101, "batch": 1_001, "snapshot": 1})


def run(seed: int, steps: int = 4_000) -> tuple[str | None, Counter[str]]:
    """The violation, if any, of a world with brokers, and what those have met."""
    drawn = generate_options(seed)
    if not drawn.brokers:
        drawn = attrs.evolve(drawn, observers=max(2, drawn.observers))
    world = World(seed, drawn)
    brokers = watch(world)
    outcome = world.run(steps)
    met: Counter[str] = Counter()
    for one in brokers:
        met += one.marks
    return outcome.violation, met


@pytest.mark.slow
def test_no_simulated_response_would_crash_a_kafka_broker() -> None:
    met: Counter[str] = Counter()
    for seed in SEEDS:
        violation, marks = run(seed)
        assert violation is None, f"seed {seed}: {violation}"
        met += marks
        if not FULL and met >= ENOUGH:
            break
    assert met >= ENOUGH


def is_noticed(words: str, limit: int = 80) -> bool:
    """Whether a broker notices it in one of the worlds, in these words."""
    violations = (run(seed, 2_000)[0] for seed in range(limit))
    return any(words in violation for violation in violations if violation is not None)


def test_the_strict_broker_detects_a_decreasing_high_watermark(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every second leader lags in what it tells."""

    def told(core: RaftCore, role: Leader) -> Offset | None:
        known = core.high_watermark if role.high_watermark_known else None
        return known if known is None or core.election.epoch % 2 else Offset(max(0, known - 5))

    monkeypatch.setattr(replication, "_reported_high_watermark", told)
    assert is_noticed("is to go from")


def test_the_strict_broker_detects_uncommitted_records(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replication, "_readable_end", lambda core, is_voter: core.log.end.offset)
    assert is_noticed("is committed")


def test_the_strict_broker_detects_a_leader_without_an_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.raft.messages_codec._nodes", lambda leader: ())
    assert is_noticed("without an address")


@pytest.mark.slow
def test_the_strict_broker_detects_two_leaders_in_one_epoch(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every second answer names another one."""
    answers, respond = itertools.count(), Encoder.response

    def wrong(encoder: Encoder, told: FetchResponse, asked: FetchRequest, version: int) -> object:
        leader = told.leader
        if leader.leader_id is not None and leader.endpoint is not None and not next(answers) % 2:
            other = NodeId(leader.leader_id % 3 + 1 + leader.epoch % 2)
            told = attrs.evolve(told, leader=attrs.evolve(leader, leader_id=other))
        return respond(encoder, told, asked, version)

    monkeypatch.setattr(Encoder, "response", wrong)
    assert is_noticed("is told of leader")
