"""Kafka's own brokers in ZooKeeper mode, on three members."""

import contextlib
import pathlib
from collections.abc import Iterator, Sequence

import pytest
import trio
from confluent_kafka.admin import AdminClient, NewTopic
from kazoo.client import KazooClient

from tests.e2e.conftest import needs
from tests.e2e.kafka.messages import Stream, everything, produce
from tests.rigs.nodes import Kind, Node, Place
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import WITHIN_S, Server, ensemble

pytestmark = [pytest.mark.e2e, pytest.mark.full]

BROKERS = (1, 2)


@contextlib.contextmanager
def _broker(home: pathlib.Path, id: int, hosts: str) -> Iterator[str]:
    """Yields its address. ZooKeeper's timeouts are Kafka's defaults."""
    port = free_port()
    broker = Node(Kind.BROKER, Place(id=id, port=port, advertised_port=port), home)
    settings = {
        "broker.id": id,
        "listeners": f"PLAINTEXT://{broker.files.address}",
        "log.dirs": broker.files.data,
        "zookeeper.connect": f"{hosts}/kafka",
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 2,
        "log.cleaner.enable": "false",
    }
    broker.files.write({key: str(value) for key, value in settings.items()})
    broker.use_kafka("3.9.2")
    trio.run(broker.start)
    try:
        yield broker.files.address
        assert broker.running, f"see {broker.files.log}"
    finally:
        trio.run(broker.crash)


def _registrations(members: Sequence[Server]) -> list[tuple[int, int]]:
    """The session and the czxid of the controller's znode and the brokers', if they exist."""
    client = KazooClient(",".join(member.address for member in members))
    client.start(WITHIN_S)
    try:
        client.sync("/")
        stats = map(client.exists, ["/kafka/controller", *(f"/kafka/brokers/ids/{id}" for id in BROKERS)])
        return [(stat.ephemeralOwner, stat.czxid) for stat in stats if stat]
    finally:
        client.stop()
        client.close()


def _create_topic(bootstrap: str, topic: str) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})

    def knows_the_cluster() -> bool:
        """A registered broker may not know it yet, and librdkafka would not ask again for the controller."""
        cluster = admin.list_topics(timeout=WITHIN_S)
        return cluster.controller_id in cluster.brokers and len(cluster.brokers) == len(BROKERS)

    wait_until(knows_the_cluster, "the brokers have no controller")
    wanted = NewTopic(topic, num_partitions=2, replication_factor=2)
    admin.create_topics([wanted], operation_timeout=WITHIN_S, request_timeout=WITHIN_S)[topic].result()


def _serve_without(victim: Server, members: Sequence[Server], stream: Stream, sessions: set[int]) -> None:
    victim.kill()
    consumed, topic = len(stream.consumed), f"without-{victim.port}"

    def are_attached() -> bool:
        connections = "".join(member.ask("cons") for member in members)
        return all(f"sid={session % 2**64:#x}," in connections for session in sessions)

    wait_until(are_attached, "a broker's session has no connection")
    _create_topic(stream.bootstrap, topic)
    produce(stream.bootstrap, topic, ["a", "b", "c"])
    assert sorted(everything(stream.bootstrap, topic, 2)) == ["a", "b", "c"]
    wait_until(lambda: len(stream.consumed) > consumed + 100, "the messages have stopped")
    victim.start()
    victim.wait_until_serving()


def test_brokers_keep_their_sessions_and_serve_while_each_member_is_killed(tmp_path: pathlib.Path) -> None:
    needs("java")
    with ensemble(tmp_path) as members, contextlib.ExitStack() as stack:
        hosts = ",".join(member.address for member in members)
        bootstrap = ",".join(
            stack.enter_context(_broker(tmp_path / f"kafka-{id}", id, hosts)) for id in BROKERS
        )
        wait_until(lambda: len(_registrations(members)) == 3, f"the brokers do not register; see {tmp_path}")
        registered = _registrations(members)
        _create_topic(bootstrap, "stream")

        with Stream(bootstrap, "stream", partitions=2, per_second=50) as stream:
            for victim in sorted(members, key=lambda member: member.mode() != "leader"):
                _serve_without(victim, members, stream, {session for session, _ in registered})
                assert _registrations(members) == registered

        stream.check()
