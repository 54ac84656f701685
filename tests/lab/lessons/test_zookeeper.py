"""The statements of the lesson on ZooKeeper's election."""

import pytest

from quorate.lab.lessons.zookeeper import LESSON
from quorate.lab.models.zookeeper import ZooKeeperElection
from quorate.lab.protocols.zookeeper_election import Candidate
from quorate.lab.run import Run
from quorate.metadata.errors import InvariantViolated
from quorate.sim.options import generate_plain
from tests.lab.models.faults import Faults
from tests.lab.models.mutation import mutated

QUEUE, SUCCESSION, HERD, SLEEPER, FENCE = LESSON.steps


def test_the_lowest_znode_leads_and_each_candidate_watches_its_predecessor() -> None:
    model = QUEUE.play().model

    assert (model.leaders(), model.watches()) == (["c1"], {"c2": "c1", "c3": "c2", "c4": "c3"})
    assert all("zk" in (one.source, one.target) for one in model.messages)


def test_each_crash_wakes_one_candidate() -> None:
    model = SUCCESSION.play().model

    assert (model.leaders(), model.woken) == (["c3"], 2)


def test_the_herd_grows_with_the_candidates() -> None:
    (table,) = HERD.tables(1, HERD.defaults)

    assert table.rows == (("3", "1", "2"), ("10", "1", "9"), ("30", "1", "29"))


def test_only_the_fence_stops_the_paused_leader() -> None:
    for seed in range(10):
        for step, stored, tone in ((SLEEPER, ["new", "old"], "bad"), (FENCE, ["new"], "good")):
            model = step.play(seed).model
            assert ([put.value for put in model.puts()], model.scene().tone) == (stored, tone)


@pytest.mark.parametrize("click", [("cut", "c2"), ("crash", "zk")])
def test_a_running_leader_stops_before_its_session_ends(click: tuple[str, str]) -> None:
    run = FENCE.play()
    run.click(*click)
    run.until(lambda: run.model.leaders() != ["c2"])

    assert run.model.leaders() == []


@pytest.mark.slow
def test_one_candidate_leads_after_any_faults() -> None:
    for seed in range(30):
        run = Run(ZooKeeperElection(seed, {"herd": seed % 2}, generate_plain(seed)))
        Faults(run.model).run(events=300)
        run.wait(10_000)
        assert (run.model.settled(), len(run.model.leaders())) == (True, 1), seed


def test_a_candidate_that_leads_when_woken_breaks_the_lesson() -> None:
    bug = mutated(Candidate.on_watch, "self._list(effects)", "self.on_elected(effects)")
    with bug, pytest.raises(InvariantViolated, match="c3 leads although"):
        SUCCESSION.play()


def test_a_token_that_does_not_grow_breaks_the_fence() -> None:
    with mutated(Candidate._on_exists, "response.stat().czxid", "1"):
        assert FENCE.play().model.scene().tone == "bad"
