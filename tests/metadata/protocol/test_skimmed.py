"""Skipping healthy partitions in DescribeTopicPartitions responses agrees with the general decoder."""

import random
import sys
import uuid

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.protocol import reading
from quorate.metadata.protocol.sizes import ElementCount
from quorate.metadata.protocol.table import has_error
from quorate.metadata.protocol.topics import DescribeTopicPartitionsResponse as Response
from quorate.metadata.protocol.topics import DescribeTopicPartitionsResponsePartition as Partition
from quorate.metadata.protocol.topics import DescribeTopicPartitionsResponseTopic as Topic
from quorate.metadata.protocol.topics import first_replica_count
from quorate.metadata.protocol.writing import write_message


@pytest.fixture
def general(monkeypatch):
    with monkeypatch.context() as patch:
        patch.delattr(Partition, "skip_usual")
        return reading.message_reader.__wrapped__(Response, 0, False)


def healthy(index, replicas=(1, 2, 3)):
    return Partition(partition_index=index, leader_id=10, replica_nodes=replicas, isr_nodes=replicas[::-1])


def random_topic(rng):
    size, first, partitions = rng.choice([0, 1, 2, 3, 4, 9, 16, 17, 130]), rng.choice([0, 0, 0, 7]), []
    for index in range(first, first + rng.randrange(8)):
        size = rng.choice([size] * 9 + [3])
        partition = healthy(index, tuple(rng.choices([0, 1, 10, 256, 2**31 - 1, -1], k=size)))
        deviations = [
            {"error_code": ErrorCode.not_controller},
            {"leader_id": rng.choice([-1, -(2**31), 2**31 - 1])},
            {"isr_nodes": partition.isr_nodes[1:]},
            {"isr_nodes": (*partition.isr_nodes, 0)},
            {"eligible_leader_replicas": rng.choice([(), (1,)])},
            {"last_known_elr": rng.choice([(), (1,)])},
            {"offline_replicas": (0,)},
        ]
        partitions.append(attrs.evolve(partition, **rng.choice(deviations + [{}] * 12)))
    if rng.random() < 0.1:
        rng.shuffle(partitions)
    return Topic(name="t", topic_id=uuid.UUID(int=rng.getrandbits(128)), partitions=tuple(partitions))


def encoded(*topics):
    out = bytearray()
    write_message(out, 0, Response(topics=topics), is_request=False)
    return bytes(out)


def damaged(data, rng):
    at = rng.randrange(len(data))
    byte = bytes([rng.choice([0, 1, 2, 4, 0x7F, 0x80, 0xFF])])
    # The last two give an element a tagged field, or a length of two bytes, if they hit the right byte.
    tails = [b"", data[at + 1 :], byte + data[at:], byte + data[at + 1 :]]
    tails += [b"\1\5\0" + data[at + 1 :], bytes([data[at] | 0x80, 0]) + data[at + 1 :]]
    return data[:at] + rng.choice(tails)


def outcome(read, data, limit):
    elements = ElementCount(limit)
    try:
        response = reading.read_whole(read, Response, 0, data, 0, elements)
    except RemoteProtocolError as error:
        return str(error)
    summaries = [
        (
            len(topic.partitions),
            first_replica_count(topic.partitions),
            [
                partition
                for partition in getattr(topic.partitions, "unusual", topic.partitions)
                if partition.leader_id < 0 or len(partition.isr_nodes) < len(partition.replica_nodes)
            ],
        )
        for topic in response.topics
    ]
    return summaries, has_error(response, ErrorCode.not_controller), elements.count, response, repr(response)


def test_random_and_damaged_responses_are_read_as_by_the_general_decoder(general):
    rng, fast, errors = random.Random(0), reading.message_reader(Response, 0, False), []
    for _ in range(200):
        data = encoded(*(random_topic(rng) for _ in range(rng.randint(1, 3))))
        cases = [(data, sys.maxsize), (data, rng.randrange(40))]
        for case in cases + [(damaged(data, rng), sys.maxsize) for _ in range(10)]:
            expected = outcome(general, *case)
            assert outcome(fast, *case) == expected, case
            errors.append(isinstance(expected, str))

    assert 0.2 < sum(errors) / len(errors) < 0.8


def test_only_unhealthy_partitions_become_objects(monkeypatch):
    partitions = [healthy(index) for index in range(2_000)]
    partitions[1_500] = attrs.evolve(partitions[1_500], isr_nodes=(1,))
    data, made, init = encoded(Topic(name="t", partitions=tuple(partitions))), [], Partition.__init__
    monkeypatch.setattr(Partition, "__init__", lambda self, **fields: made.append(init(self, **fields)))

    (topic,) = reading.read_message(Response, 0, data, 0, is_request=False).topics

    assert (len(topic.partitions), first_replica_count(topic.partitions)) == (2_000, 3)
    assert topic.partitions.unusual == (partitions[1_500],)
    assert len(made) == 1
    assert list(topic.partitions) == partitions
