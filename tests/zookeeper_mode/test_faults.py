"""The controller in ZooKeeper mode with a fault at any call: acknowledged changes stay, no change is half done.

One scenario runs repeatedly, each time with one fault at another call of the controller: enumerated, not random. By
default every third call is tried, in the full matrix each of them.
"""

import pytest
import trio
from trio.testing import MockClock

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.findings import Severity
from quorate.zookeeper.kafka_znodes import paths
from tests.rigs.sizes import size
from tests.zookeeper.faulty import Call, Fault
from tests.zookeeper_mode.cluster import (
    BrokerCluster,
    NotController,
    broker_cluster,
    claim_as_another_controller,
    run_until,
    same_but_for_ids,
)

STEP = size(3, full=1)
_TRY_AGAIN = (ErrorCode.request_timed_out, ErrorCode.not_controller)
REPLACED = "replaced"
"""Another controller is elected between the decision and the call, and is gone a moment later."""


class FaultAtCall:
    """A fault at the n-th call of the active controller."""

    def __init__(self, broker_cluster: BrokerCluster, kind: Fault | str, at: int) -> None:
        self.calls = 0
        self.happened = False
        self._cluster = broker_cluster
        self._kind = kind
        self._at = at

    def __call__(self, call: Call) -> Fault | None:
        holder = self._cluster.tree.get(paths.CONTROLLER)
        if holder is None or holder.stat.ephemeral_owner != call.session:
            return None
        self.calls += 1
        if self.happened or self.calls <= self._at:
            return None
        self.happened = True
        if isinstance(self._kind, Fault):
            return self._kind
        rival = claim_as_another_controller(self._cluster)
        self._cluster.nursery.start_soon(self._gone, rival)
        return None

    async def _gone(self, session: int) -> None:
        await trio.sleep(2)
        self._cluster.server.expire(session)


async def _run_scenario(cluster: BrokerCluster) -> dict[str, bool]:
    """A client that retries every change; returns topic -> whether it must exist."""
    there: dict[str, bool] = {}
    for name in ("one", "two", "three"):
        await _retry(cluster, "create", name)
        there[name] = True
    await _retry(cluster, "configure", "two")
    if 3 in cluster.brokers:
        cluster.kill(cluster.brokers[3])
    await _retry(cluster, "delete", "one")
    there["one"] = False
    await _retry(cluster, "create", "four")
    there["four"] = True
    await _retry(cluster, "delete", "three")
    there["three"] = False
    return there


async def _retry(cluster: BrokerCluster, what: str, name: str) -> None:
    """Until it is acknowledged, or it shows that it was done before the response was lost."""
    done = {
        "create": (ErrorCode.none, ErrorCode.topic_already_exists),
        "delete": (ErrorCode.none, ErrorCode.unknown_topic_or_partition),
        "configure": (ErrorCode.none,),
    }[what]
    while True:
        leader = await cluster.leader()
        try:
            match what:
                case "create":
                    (code,) = await leader.create(name)
                case "delete":
                    (code,) = await leader.delete(name)
                case _:
                    code = await leader.set_config(ResourceType.TOPIC, name, "retention.ms", "7")
        except NotController:
            await trio.sleep(0.01)
            continue
        if code in done:
            return
        assert code in _TRY_AGAIN, code


async def _check(cluster: BrokerCluster, there: dict[str, bool]) -> None:
    await run_until(cluster.all_are_served)
    for name, wanted in there.items():
        assert (paths.topic(name) in cluster.tree) is wanted, name
    leader = await cluster.leader()
    await run_until(lambda: _is_settled(cluster))
    image = leader.controller.image()
    loaded = cluster.loaded()
    assert image is not None
    assert same_but_for_ids(image, loaded.image) == []
    assert not loaded.repairs
    assert dict(image.configs.of(ResourceType.TOPIC, "two")) == {"retention.ms": "7"}
    assert not cluster.reading().of(Severity.BLOCKER)


def _is_settled(cluster: BrokerCluster) -> bool:
    """Every partition is led by a broker that is there, and has all of them that hold it in sync."""
    for topic in cluster.loaded().image.topics:
        for index, partition in topic.partitions():
            living = {one for one in partition.replicas if one in cluster.brokers}
            state, _ = cluster.state(topic.name, index)
            if set(state.isr) != living or state.leader not in living:
                return False
    return True


@pytest.mark.slow
@pytest.mark.parametrize("kind", [*Fault, REPLACED])
async def test_acknowledged_changes_survive_a_fault_at_any_call(
    kind: Fault | str, autojump_clock: MockClock
) -> None:
    at, tried = 0, 0
    while True:
        async with broker_cluster() as cluster:
            fault = FaultAtCall(cluster, kind, at)
            cluster.server.fault = fault
            there = await _run_scenario(cluster)
            await _check(cluster, there)
            cluster.server.fault = lambda _: None
        if not fault.happened:
            break
        at, tried = at + STEP, tried + 1
    assert tried >= 10 // STEP


async def test_controller_loads_again_after_a_bug(
    autojump_clock: MockClock, monkeypatch, unexpected_errors
) -> None:
    async with broker_cluster(brokers=(1,)) as cluster:
        leader = await cluster.leader()
        with monkeypatch.context() as patch:
            patch.setattr("quorate.zookeeper_mode.watcher.TreeWatcher.check", lambda _: 1 / 0)
            with pytest.raises(NotController), trio.fail_after(600):
                await leader.create("unlucky", replicas=1)
            await run_until(lambda: unexpected_errors)
        await trio.sleep(10)

        assert await leader.create("after", replicas=1) == [ErrorCode.none]
    unexpected_errors.clear()
