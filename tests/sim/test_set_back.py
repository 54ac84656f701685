"""Voters return to older copies of their disks. A node that kept its own stops, or ends with the quorum's state."""

import random
from collections import Counter
from collections.abc import Callable
from functools import partial
from unittest.mock import Mock

import pytest

from quorate.metadata.errors import LogReverted
from quorate.raft.core.events import RetentionReached
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from tests.rigs.sizes import size


class SetBack:
    """Voters 1 to 3, a broker and a durable observer. The laws of one history do not hold here, so they are off."""

    def __init__(self, seed: int, voters: int = 3) -> None:
        self.world = World(seed, WorldOptions(voters=voters, observers=2, propose_every_ms=None))
        self.voters, self.observers = self.world.nodes[:voters], self.world.nodes[voters:]
        self.stopped: dict[int, str] = {}
        for node in self.world.nodes:
            node.safety_checks, node.on_commit = Mock(), lambda _: None
            node.run = partial(self._run, node, node.run)
        self.wait(3_000)

    def _run(self, node: SimNode, run: Callable, action: Callable[[], None]) -> None:
        try:
            run(action)
        except LogReverted as found:
            self.stopped[node.id] = str(found)
            node.exit()

    def wait(self, milliseconds: int) -> None:
        self.world.run_until(self.world.schedule.now_ms + milliseconds)

    def leader(self) -> SimNode:
        (leader,) = (node for node in self.voters if node.up and not node.paused and node.core.leads)
        return leader

    def write(self, batches: int) -> None:
        for _ in range(batches):
            self.world.clients.propose(self.leader(), count=1)
            self.wait(5)
        self.wait(700)

    def stop(self, nodes: list[SimNode]) -> None:
        for node in nodes:
            if node.up:
                node.exit()

    def start(self, nodes: list[SimNode]) -> None:
        for node in nodes:
            node.start_unless_up()
        self.wait(6_000)

    def restart(self) -> None:
        self.stop(self.voters)
        self.start(self.voters)

    def keep_only_a_snapshot(self, node: SimNode) -> None:
        node.replica._begin_snapshot(node.clock_ms)
        self.wait(500)
        node.replica.submit(RetentionReached(node.core.log.snapshots[-1]))
        self.wait(10)
        assert node.core.log.start == node.core.log.end.offset

    def set_back(self, disks: dict[SimNode, object]) -> None:
        self.stop(self.voters)
        for node, disk in disks.items():
            node.disk = disk
            disk.log.flush()
        self.start(list(disks))

    def copy(self, nodes: list[SimNode]) -> dict[SimNode, object]:
        return {node: node.disk.copy() for node in nodes}

    def check(self) -> None:
        """The quorum takes writes, and every node that still runs has its state."""
        self.wait(10_000)
        self.write(1)
        leader = self.leader()
        assert leader.core.high_watermark == leader.core.log.end.offset
        for node in self.world.nodes:
            if node.up:
                assert (node.machine.at, node.machine.state) == (leader.machine.at, leader.machine.state), (
                    node.id
                )
            else:
                assert node.id in self.stopped


def forked(lost: int, new: int, *, snapshot: bool = False, running: bool = False) -> SetBack:
    """One voter, so both histories have epoch 2."""
    run = SetBack(1, voters=1)
    disks = run.copy(run.voters)
    run.restart()
    run.write(lost)
    for node in run.observers:
        if snapshot:
            run.keep_only_a_snapshot(node)
        node.pause() if running else node.exit()
    run.set_back(disks)
    run.write(new)
    return run


@pytest.mark.sampled(2)
@pytest.mark.parametrize("running", [False, True], ids=["started", "running"])
@pytest.mark.parametrize("snapshot", [False, True], ids=["log", "snapshot"])
@pytest.mark.parametrize("new", [2, 5, 9], ids=["ahead", "level", "behind"])
def test_an_observer_with_other_records_in_the_same_epoch_stops_and_keeps_its_log(new, snapshot, running):
    run = forked(5, new, snapshot=snapshot, running=running)
    ends = [node.disk.log.summary().end for node in run.observers]

    for node in run.observers:
        node.resume()
    run.start(run.observers)

    assert run.stopped == dict.fromkeys(
        (100, 101), f"its log ends at {ends[0]}, and leader 1 of epoch 2 has other records"
    )
    assert [node.disk.log.summary().end for node in run.observers] == ends
    assert not any(one.end_offset for one in run.voters[0].core.role.progress.values())


def test_a_leader_compares_with_its_snapshot_where_its_log_starts():
    run = forked(5, 5)
    run.keep_only_a_snapshot(run.voters[0])

    run.start(run.observers)

    assert run.stopped.keys() == {100, 101}


def test_snapshots_on_both_sides_of_an_intact_cluster_stop_nobody():
    run = SetBack(1)
    run.write(5)
    for node in run.world.nodes:
        run.keep_only_a_snapshot(node)
    run.stop(run.world.nodes)

    run.start(run.world.nodes)

    run.check()
    assert not run.stopped


def test_observers_of_a_later_epoch_stop():
    run = SetBack(1)
    disks = run.copy(run.voters)
    for _ in range(4):
        run.restart()

    run.set_back(disks)

    run.check()
    assert run.stopped.keys() == {100, 101}


def test_a_voter_that_kept_its_disk_and_wins_an_election_stops_instead_of_the_majority():
    run = SetBack(1)
    disks = run.copy(run.voters[:2])
    for _ in range(4):
        run.restart()
        run.write(3)
    run.stop(run.observers)
    run.set_back(disks)
    run.write(2)
    run.stop(run.voters)

    run.start([run.voters[2], run.voters[0]])
    assert not run.stopped  # one against one
    run.start(run.voters)

    assert run.stopped.keys() == {3}
    assert "no majority can follow it" in run.stopped[3]
    run.start(run.observers)
    run.check()


def test_a_restarted_voter_does_not_truncate_records_that_it_knew_to_be_committed():
    run = SetBack(1)
    survivor = run.voters[2]
    disks = run.copy(run.voters[:2])
    run.write(5)
    run.stop(run.observers)
    run.set_back(disks)
    end = survivor.disk.log.summary().end

    run.start([survivor])

    assert survivor.disk.log.summary().end == end
    assert run.stopped.keys() == {3}
    assert "the leader lacks its committed records" in run.stopped[3]


def drawn(seed: int) -> SetBack:
    rng = random.Random(seed)
    run = SetBack(seed, voters=rng.choice((1, 3, 3)))
    kept = run.voters[2:] if rng.random() < 0.5 else []
    run.write(2)
    disks = run.copy([node for node in run.voters if node not in kept])
    for _ in range(rng.choice((0, 1, 1, 2, 3))):
        run.restart()
    run.write(rng.randint(1, 6))
    for node in (*run.observers, *kept):
        if rng.random() < 0.3:
            run.keep_only_a_snapshot(node)
    for node in run.observers:
        rng.choice((node.pause, node.exit, lambda: None))()
    run.set_back(disks)
    for _ in range(rng.choice((0, 0, 1))):
        run.stop(list(disks))
        run.start(list(disks))
    run.write(rng.randint(0, 8))
    for node in run.observers:
        node.resume()
    run.start([node for node in run.world.nodes if node.id not in run.stopped])
    return run


@pytest.mark.slow
def test_no_drawn_set_back_leaves_a_node_running_on_another_state():
    reasons: Counter[str] = Counter()
    for seed in range(size(16, full=500)):
        run = drawn(seed)
        try:
            run.check()
        except AssertionError as failure:
            raise AssertionError(f"seed {seed}: {run.stopped}") from failure
        reasons.update(text.split()[1] for text in run.stopped.values())

    assert {"log", "were", "leader"} <= reasons.keys()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(size(8, full=400)))
def test_the_voter_with_the_last_copy_keeps_it_and_does_not_stop_the_majority(seed):
    rng, run = random.Random(seed), SetBack(seed)
    survivor, *others = rng.sample(run.voters, 3)
    run.stop(run.world.nodes)
    disks = run.copy(others)
    for _ in range(rng.choice((1, 1, 2))):
        run.stop(run.voters)
        run.start([survivor, others[0]])
    run.write(3)
    end = survivor.disk.log.summary().end.offset
    batches = survivor.disk.log.read(0, end, 2**30)
    rng.choice((survivor.pause, survivor.exit))()
    run.stop(others)
    for node, disk in disks.items():
        node.disk = disk
        disk.log.flush()
    run.start(others)
    run.write(rng.randint(1, 6))
    run.stop(rng.sample(others, rng.randint(0, 2)))

    survivor.resume()
    run.start(run.world.nodes)

    run.check()
    # An observer that reaches the survivor first follows its history, and stops too.
    assert [node for node in run.voters if node.id in run.stopped] == [survivor]
    assert survivor.disk.log.read(0, end, 2**30) == batches


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(size(4, full=200)))
def test_a_voter_that_returns_during_the_election_does_not_stop_the_majority(seed):
    rng, run = random.Random(seed), SetBack(seed)
    run.stop(run.world.nodes)
    disks = run.copy(run.voters)
    run.start(run.voters)
    run.write(3)
    survivor = run.leader()
    epoch = survivor.core.election.epoch
    others = [node for node in run.voters if node is not survivor]
    rng.choice((survivor.pause, survivor.exit))()
    run.stop(others)
    for node in others:
        node.disk = disks[node]
        node.disk.log.flush()
    run.wait(rng.randint(0, 4_000))
    for node in others:
        node.start_unless_up()
    for _ in range(10_000):
        run.wait(1)
        if all(node.core.election.epoch >= epoch for node in others):
            break
    candidate = next(node for node in others if node.core.election.voted == node.core.config.replica)

    candidate.pause()
    survivor.resume()
    survivor.start_unless_up()
    run.wait(rng.randint(0, 10))
    candidate.resume()
    run.wait(6_000)

    assert len(run.stopped) <= 1, run.stopped
    run.start(run.observers)
    run.check()
