"""The plain variants of `benchmarks shortcuts` still apply, and the shortcuts give the same results as they do."""

import pytest
import trio
from hypothesis import given, settings

from benchmarks import large_cluster
from benchmarks.shortcuts import nodes, operations, plain_codecs, turns
from benchmarks.shortcuts.variants import SHIPPED, VARIANTS, applied, edited
from quorate.metadata.network.direct_socket import DirectSocket
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.table import encode_response
from quorate.metadata.records.cbor_rows import FORMS
from quorate.metadata.server.kafka_brokers.fetch import KafkaBatches
from tests.controller.stepped_controller import create, set_config
from tests.metadata.raft.node_rig import records_of, running
from tests.properties.strategies import records

PLAIN_FORMS = plain_codecs.record_forms()


@pytest.mark.parametrize("name", VARIANTS)
def test_a_variant_applies_and_has_a_load(name):
    on_clusters = [one for names, _ in turns.ON_CLUSTERS.values() for one in names]
    with applied(name):
        assert name in {*turns.IN_PROCESS, *on_clusters, *turns.OVER_A_LIFE}


def test_editing_source_that_is_gone_raises():
    with pytest.raises(LookupError, match="0 times"):
        edited("metadata.memo.small_entry", "no such text", "")


async def test_turns_alternate_and_the_first_is_dropped():
    costs = iter([9.0, 9.0, 1.0, 2.0, 6.0, 2.0])

    async def cost():
        return next(costs)

    async def plain():
        return await cost()

    assert await turns.gains_of(cost, plain, 1) == [2.0, 3.0]


def as_tuples(row):
    return tuple(map(as_tuples, row)) if isinstance(row, list | tuple) else row


@settings(deadline=None)
@given(record=records())
def test_generated_record_functions_equal_a_loop_over_the_fields(record):
    key = record.type_number, record.version
    row = as_tuples(PLAIN_FORMS[key].pack(record))

    assert as_tuples(FORMS[key].pack(record)) == row
    assert FORMS[key].unpack(row) == PLAIN_FORMS[key].unpack(row)


def written_bytes(variant):
    with applied(variant):
        node = operations._leader()
        request = create("a", "b", partitions=60, factor=3)
        response = encode_response(request.api_key, 7, 1, node.call(request))
        node.call(set_config("a", "retention.ms", "5"))
        node.call(node.heartbeat(want_fence=True))
        converted = KafkaBatches(recent=node.controller.recent_batches)
        return response, [(batch.data, converted.bytes_of(batch)) for batch in node.log * 2]


@pytest.mark.parametrize("name", sorted(turns.IN_PROCESS.keys() - {"snapshot-pages"}))
def test_a_leader_writes_the_same_bytes_without_a_shortcut(name):
    assert written_bytes(name) == written_bytes(SHIPPED)


@pytest.mark.parametrize("variant", [SHIPPED, "idle-turn", "flush-wait"])
async def test_a_node_commits_the_same_batches_without_a_shortcut(mock_clock, variant):
    with applied(variant):
        async with running(mock_clock) as rig:
            await rig.until_leader()
            base = rig.log.end_offset
            for offset, name in enumerate("abc", base):
                rig.write(name)
                rig.node.turn_soon()
                await rig.hears(f"committed {offset}..{offset + 1}")

            assert records_of(rig.log, base) == [["a"], ["b"], ["c"]]


@pytest.mark.parametrize("variant", [SHIPPED, "poller", "direct-writes"])
async def test_a_socket_carries_the_same_bytes_without_a_shortcut(variant):
    messages, received = [b"short", bytes(range(251)) * 8000, b"last"], bytearray()
    near, far = map(trio.SocketStream, trio.socket.socketpair())

    def take(data):
        received.extend(data)
        return True

    with applied(variant):
        async with far, trio.open_nursery() as nursery, near:
            nursery.start_soon(DirectSocket(far).feed, take)
            for message in messages:
                await near.send_all(message[DirectSocket(near).write(message) :])

    assert received == b"".join(messages)


@pytest.mark.full
@pytest.mark.parametrize("variant", [SHIPPED, "pacing", "malloc-arena", "old-objects", "gc-thresholds"])
async def test_brokers_serve_the_same_topics_without_a_shortcut_of_the_process(tmp_path, variant):
    async with nodes.started(tmp_path, variant, "brokers") as cluster:
        leader = large_cluster.address_of(cluster.controllers[0])
        expected = {f"t{number}": large_cluster.PARTITIONS_PER_TOPIC for number in range(500)}
        # The commits are frequent enough for pacing, and the topics many enough to be frozen.
        for request in range(600):
            names = [f"r{request}-{number}" for number in range(5)]
            await large_cluster.ask(leader, create(*names, partitions=2, factor=3), 4)
            expected |= dict.fromkeys(names, 2)
        await large_cluster.until_caught_up(cluster, cluster.brokers)

        first, *others = [
            (await large_cluster.ask(large_cluster.address_of(broker), MetadataRequest(topics=None))).topics
            for broker in cluster.brokers
        ]

    assert {topic.name: len(topic.partitions) for topic in first} == expected
    assert others == [first, first]
