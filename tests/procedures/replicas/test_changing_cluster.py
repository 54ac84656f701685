"""A property test: the cluster changes at random points of a move, which must stay within its confirmed plan."""

import random
from collections import Counter

import pytest

from quorate.metadata import system
from quorate.metadata.command_errors import Refused
from quorate.metadata.protocol.topics import AlterPartitionReassignmentsRequest
from quorate.metadata.records import PartitionChangeRecord, RemoveTopicRecord
from quorate.procedures.replicas.goals import Drain, Factor, Rebalance
from tests.controller.cluster_state import ClusterState, directory
from tests.procedures.replicas.rig import Killed, LaggingCluster
from tests.rigs.sizes import size


class Scenario:
    """One move with random events. The checks use the controller's image, and none of the engine's code."""

    def __init__(self, seed, state_file):
        self.rng = rng = random.Random(seed)
        self.state = ClusterState()
        layout = rng.choice(["-----", "aabbc", "abcabc", "abcab", "ababa", "abcabc", "abab-"])
        self.racks = {id: rack.strip("-") or None for id, rack in enumerate(layout, 1)}
        for id, rack in self.racks.items():
            self.state.add_broker(id, rack=rack)
        for name in "ab":
            self.add_topic(name, [*self.racks][:-1])
        self.goal = rng.choice([Drain([1]), Rebalance(None), Factor(frozenset("abcdef"), rng.randint(2, 3))])
        self.cluster = LaggingCluster(self.state, state_file, lists_fenced=rng.random() < 0.7)
        self.cluster.on_confirmation = self.confirm
        self.cluster.before_request = self.before_request
        if rng.random() < 0.3:
            self.state.permits = lambda operation, *_, **__: operation.name != "CREATE"
        if rng.random() < 0.1:
            self.cluster.unlisted = {2}
        self.new_names = [*"cdef"]
        self.confirmed = None
        self.confirmed_racks = {}
        self.changes_rack = seed % 15 == 14
        self.confirmed_at = 0
        self.targets = set()
        self.drained = set()
        self.events = Counter()
        self.returns = {}
        self.was_killed = False
        self.unlisted_since_confirmation = set()

    def assignments(self):
        return {
            (topic.name, index): partition.replicas
            for topic in self.state.image.topics
            for index, partition in topic.partitions()
        }

    def rack_count(self, brokers):
        return len({self.racks[id] for id in brokers} - {None})

    def available(self):
        return [id for id in self.racks if id not in self.drained and not self.state.broker(id).fenced]

    def add_topic(self, name, brokers):
        factor = self.rng.randint(1, 3)
        self.state.add_topic(name, *(self.rng.sample(brokers, factor) for _ in range(self.rng.randint(3, 7))))

    # ---- events --------------------------------------------------------------------------------------

    def change_cluster(self):
        if self.changes_rack:
            self.change_rack()
            return
        event = self.rng.choice(
            [self.stop, self.stop, self.drain, self.create, self.delete, self.join, self.hide]
        )
        if self.events.total() < 4 and len(self.available()) > 3:
            self.events[event.__name__] += 1
            event()

    def change_rack(self):
        """Restarts a target in another rack. It is the only event, because an unlisted broker would hide the change."""
        if self.targets and not self.events:
            self.events["change_rack"] += 1
            broker = max(self.targets)
            others = [rack for rack in self.racks.values() if rack != self.racks[broker]]
            self.racks[broker] = self.rng.choice(others or [None])
            self.state.add_broker(broker, rack=self.racks[broker])

    def stop(self):
        broker = self.rng.choice(self.available())
        self.state.set_broker(broker, fenced=True)
        self.returns[broker] = self.cluster.requests + self.rng.choice([10, 40, 10**6])

    def hide(self):
        self.cluster.unlisted = {*self.cluster.unlisted, self.rng.choice(self.available())}

    def join(self):
        broker = len(self.racks) + 1
        self.racks[broker] = self.rng.choice([None, self.racks[1]])
        self.state.add_broker(broker, rack=self.racks[broker])

    def create(self):
        """The controller also places new topics on a drained broker."""
        self.add_topic(self.new_names.pop(), [*self.available(), *sorted(self.drained)])

    def delete(self):
        if names := sorted(topic.name for topic in self.state.image.topics):
            self.state.replay([RemoveTopicRecord(topic_id=self.state.topic(self.rng.choice(names)).id)])

    def drain(self):
        """Empties a broker, unless one of its partitions is moving: a real drain refuses that too.

        A reassignment has no compare-and-set, so nothing protects the instant between a batch's check and its request.
        Drains therefore happen during the confirmation or a copy.
        """
        if self.cluster.requests != self.confirmed_at and not self.cluster.moving():
            return
        broker = self.rng.choice(self.available())
        held = {place: replicas for place, replicas in self.assignments().items() if broker in replicas}
        if not held or held.keys() & self.cluster.moving():
            return
        self.drained.add(broker)
        for (name, index), replicas in held.items():
            substitute = self.rng.choice([id for id in self.available() if id not in replicas])
            after = tuple(substitute if id == broker else id for id in replicas)
            self.state.replay(
                [
                    PartitionChangeRecord(
                        version=1,
                        topic_id=self.state.topic(name).id,
                        partition_id=index,
                        replicas=after,
                        isr=after,
                        leader=after[0],
                        directories=tuple(map(directory, after)),
                    )
                ]
            )

    def before_request(self, request):
        if isinstance(request, AlterPartitionReassignmentsRequest):
            for topic in request.topics:
                for partition in topic.partitions:
                    self.check_move((topic.name, partition.partition_index), partition.replicas)
        for broker, due in self.returns.items():
            if due == self.cluster.requests:
                self.state.set_broker(broker, fenced=False)
        if self.confirmed and self.rng.random() < 0.06:
            self.change_cluster()
        if self.cluster.moving() and self.rng.random() < 0.03:
            raise Killed

    # ---- properties ----------------------------------------------------------------------------------

    def confirm(self, plan):
        assert self.confirmed is None, "a resumed command must keep its plan"
        self.confirmed = {move.topic_partition: move.after for move in plan.moves}
        self.confirmed_racks = {move.topic_partition: self.rack_count(move.after) for move in plan.moves}
        self.confirmed_at = self.cluster.requests
        self.targets = {id for move in plan.moves for id in move.receivers}
        if plan.moves:
            assert len({rack is None for rack in self.racks.values()}) == 1, "planned with a missing rack"
            assert not any({*move.before} & {*self.cluster.unlisted} for move in plan.moves)
            self.change_cluster()
            self.unlisted_since_confirmation = {*self.cluster.unlisted}
            self.cluster.catch_up()

    def check_move(self, place, after):
        before = self.assignments().get(place)
        if before is None:
            return
        added = {*after} - {*before}
        assert added <= self.targets, "a new target"
        if not self.events["delete"]:  # a broker whose topics were deleted is empty without a drain
            assert not added & self.drained, "refilled a drained broker"
        expected = self.confirmed_racks.get(place, self.rack_count(before))
        assert self.rack_count(after) >= min(expected, len(after)), "fewer racks"
        if after != self.confirmed.get(place) and isinstance(self.goal, Rebalance):
            assert not ({*before} - {*after}) & self.unlisted_since_confirmation, "emptied an unlisted broker"

    def check_success(self, moves):
        """Without competing changes to the partitions, success means that the whole confirmed plan is in place."""
        if self.events.keys() <= {"stop", "join"}:
            final = self.assignments()
            for place, after in self.confirmed.items():
                assert len(final[place]) == len(after)
                assert self.rack_count(final[place]) >= self.rack_count(after)
                # A lower factor has to keep other replicas if a broker stops.
                assert final[place] == after or isinstance(self.goal, Factor), "not the confirmed replicas"
            assert self.was_killed or self.targets == {id for move in moves for id in move.receivers}

    async def run(self):
        while True:
            try:
                self.check_success(await self.cluster.reach(self.goal))
            except Killed:
                self.was_killed = True
            except Refused:
                return "refused" if self.confirmed is None else "stopped"
            else:
                return "complete"


@pytest.mark.parametrize("seeds", [range(size(60, full=150))])
async def test_a_move_stays_within_its_confirmed_plan(autojump_clock, tmp_path, monkeypatch, seeds):
    monkeypatch.setattr(system, "fsync", lambda _: None)
    outcomes = Counter()
    for seed in seeds:
        scenario = Scenario(seed, tmp_path / f"{seed}.json")
        try:
            outcomes[await scenario.run()] += 1
        except Exception as error:
            error.add_note(f"seed {seed}: {scenario.goal}, {scenario.events}")
            raise
    assert outcomes["complete"] > len(seeds) / 3
    assert min(outcomes["stopped"], outcomes["refused"]) > len(seeds) / 20
