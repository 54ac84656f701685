"""What a reassignment waits for."""

from types import SimpleNamespace

import pytest

from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.network.addresses import Address
from quorate.procedures.replicas import wait_reading
from quorate.procedures.replicas.disks import Disks
from quorate.procedures.replicas.throttle import FOLLOWER_REPLICAS, RATES
from quorate.procedures.replicas.waits import obstacle

_MOVE = Partition("t", 0, leader=1, isr=(1,), replicas=(2, 1, 3), adding=(2,), removing=(1,))


@pytest.mark.parametrize(
    ("changes", "down", "expected"),
    [
        ({}, 2, "broker 2 (down)"),
        ({}, 3, None),
        ({"isr": (1, 2)}, 3, "broker 3 (down)"),
        ({"leader": -1}, 1, "a partition leader"),
        ({"offline": (2,)}, None, "broker 2 (offline log directory)"),
    ],
)
def test_a_move_is_stuck_only_without_a_broker_that_it_needs(changes, down, expected):
    wait = obstacle(_MOVE._replace(**changes), {down: "down"}.get)
    assert (wait and wait.text) == expected


@pytest.mark.parametrize(
    ("entries", "rate", "ending"),
    [
        ("0:2", "10", ", throttled to 10 bytes/s (70 seconds at that rate)"),
        ("*", None, ", throttled"),
        ("1:2", "10", ""),
    ],
)
async def test_a_copying_move_has_its_bytes_and_its_own_throttle(monkeypatch, entries, rate, ending):
    def result(kind, key, value):
        config = SimpleNamespace(name=key, value=value, config_source=ConfigSource.DYNAMIC_BROKER)
        return SimpleNamespace(resource_type=kind, resource_name="t", configs=[config])

    async def call_each(nodes, request_for):
        results = [
            result(ResourceType.BROKER, RATES[1], rate),
            result(ResourceType.TOPIC, FOLLOWER_REPLICAS, entries),
        ]
        return dict.fromkeys(nodes, SimpleNamespace(results=results))

    async def sizes(*_):
        return {id: Disks(sizes={("t", 0): size}, contents={"/": ()}) for id, size in ((1, 900), (2, 200))}

    monkeypatch.setattr(wait_reading, "read_replica_sizes", sizes)
    probes = dict.fromkeys((1, 2), BrokerProbe(False, NodeState.RESPONDS, Address("h", 1)))

    waits = await wait_reading.read_waits(SimpleNamespace(call_each=call_each), {("t", 0): _MOVE}, probes)

    assert waits["t", 0].text == f"broker 2 to copy 700 bytes{ending}"
