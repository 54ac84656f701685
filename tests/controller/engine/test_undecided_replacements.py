"""Whatever happens while a replacement is undecided, the only healthy broker stays the last replica.

The disks of brokers 2 and 3 hang, and broker 1 drops them. Each sequence of events then runs with the guardrail, and
without it as the control, which waits as a Kafka controller does.
"""

import itertools
import random

import attrs
import pytest

from quorate.metadata.ids import LOST_DIRECTORY
from quorate.metadata.image.guardrails import Kind
from quorate.metadata.protocol import brokers, topics
from tests.controller.engine.guarded_cluster import DELAY, Cluster, reassignment
from tests.controller.probed_brokers import ports_of, with_ports
from tests.controller.stepped_controller import directory, registration


class HungFollowers(Cluster):
    """A hung broker applies metadata until it is elected, because only a leader has to flush."""

    slow = ()
    """These brokers do not fetch the barrier yet."""

    def heartbeat(self, broker_id, **changes):
        if broker_id in (2, 3) and self.node.controller.committed_image.topics.by_name("t"):
            self.stuck |= {broker_id} & {self.state()[0]}
        super().heartbeat(broker_id, **changes)

    def fetch(self, broker_id, **changes):
        if broker_id not in self.slow:
            super().fetch(broker_id, **changes)

    def unregister(self, broker_id):
        self.responding.discard(broker_id)
        self.send(brokers.UnregisterBrokerRequest(broker_id=broker_id))

    def fail_directory(self, broker_id):
        if broker_id in self.responding:
            self.heartbeat(broker_id, offline_log_dirs=(directory(broker_id),))
            self.responding.discard(broker_id)

    def lose_replica(self):
        image = self.node.controller.newest_image
        if broker := image.cluster.broker(1):
            partition = brokers.AssignReplicasToDirsRequestPartitionData(partition_index=0)
            topic = brokers.AssignReplicasToDirsRequestTopicData(
                topic_id=image.topics.by_name("t").id, partitions=(partition,)
            )
            lost = brokers.AssignReplicasToDirsRequestDirectoryData(id=LOST_DIRECTORY, topics=(topic,))
            self.send(
                brokers.AssignReplicasToDirsRequest(
                    broker_id=1, broker_epoch=broker.epoch, directories=(lost,)
                )
            )

    def restart(self, broker_id):
        self.kill(broker_id)
        self.send(with_ports(registration(broker_id, life=1), ports_of(broker_id)))


EVENTS = {
    "1 stops": lambda cluster: cluster.stop(1),
    "1 crashes": lambda cluster: cluster.kill(1),
    "1 falls behind": lambda cluster: cluster.stuck.add(1),
    "1 is cut off": lambda cluster: cluster.responding.discard(1),
    "1 restarts": lambda cluster: cluster.restart(1),
    "1 is unregistered": lambda cluster: cluster.unregister(1),
    "1 loses its disk": lambda cluster: cluster.fail_directory(1),
    "1 loses the replica": HungFollowers.lose_replica,
    "1 is reassigned away": lambda cluster: cluster.send(reassignment("t", (2, 3))),
    "1 is to be replaced by 4": lambda cluster: cluster.send(reassignment("t", (4, 2, 3))),
    "2 stops": lambda cluster: cluster.stop(2),
    "2 crashes": lambda cluster: cluster.kill(2),
    "2 is unregistered": lambda cluster: cluster.unregister(2),
    "2 is reassigned away": lambda cluster: cluster.send(reassignment("t", (3, 1))),
    "2 is marked": lambda cluster: cluster.configure(Kind.LEADS_LAST.key("2"), "true"),
    "3 stops": lambda cluster: cluster.stop(3),
    "3 crashes": lambda cluster: cluster.kill(3),
    "3 is preferred": lambda cluster: cluster.send(reassignment("t", (3, 2, 1))),
    "preferred election": lambda cluster: cluster.send(topics.ElectLeadersRequest()),
    "1 s passes": lambda cluster: cluster.run(4),
    "8 s pass": lambda cluster: cluster.run(8, round_ms=1_000),
}


@attrs.frozen
class Start:
    """The state in which the events find the request of broker 1."""

    is_held: bool
    silent_s: int = 0
    """How long before its request broker 1 has stopped sending heartbeats."""
    delay: str | None = None


STARTS = [Start(False), Start(True), Start(True, silent_s=8), Start(False, delay="60000")]


def outcome(start, events, *, is_guarded):
    """Returns the ISR after the events, and after broker 1 has left."""
    cluster = HungFollowers()
    cluster.configure(DELAY, start.delay)
    if not is_guarded:
        cluster.configure(Kind.REPLACE_LEADER_PREFIX.key("t"), None)
    if start.silent_s:
        cluster.run(1, round_ms=0)
        cluster.responding.remove(1)
        cluster.run(start.silent_s, round_ms=1_000)
    cluster.slow = (2, 3) * start.is_held
    cluster.drop()
    for event in events:
        EVENTS[event](cluster)
        cluster.run(1, round_ms=0)
    cluster.slow = ()
    cluster.stop(1)
    cluster.run(7, round_ms=3_000)
    assert cluster.node.controller.counters.faults == 0
    assert cluster.node.controller.is_settled
    return cluster.state()[1]


def differences(start, sequences):
    ends = ((events, outcome(start, events, is_guarded=True)) for events in sequences)
    return [
        (events, isr)
        for events, isr in ends
        if isr != (1,) and isr != outcome(start, events, is_guarded=False)
    ]


@pytest.mark.parametrize("start", STARTS, ids=str)
def test_no_event_leaves_the_partition_to_hung_brokers(start):
    assert outcome(start, (), is_guarded=False) == (1,)
    assert differences(start, [(event,) for event in EVENTS]) == []


@pytest.mark.slow
@pytest.mark.parametrize("start", STARTS[:2], ids=str)
def test_no_two_events_leave_the_partition_to_hung_brokers(start):
    assert differences(start, itertools.permutations(EVENTS, 2)) == []


@pytest.mark.full
@pytest.mark.parametrize("start", STARTS, ids=str)
def test_no_three_events_leave_the_partition_to_hung_brokers(start):
    sequences = random.Random(str(start)).sample([*itertools.permutations(EVENTS, 3)], 2_000)

    assert differences(start, sequences) == []
