"""AlterPartition as rows agrees with the general codec, in every version and for damaged frames."""

import random
import sys
import uuid

import pytest

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.protocol import brokers, reading
from quorate.metadata.protocol.brokers import AlterPartitionRequest as Request
from quorate.metadata.protocol.brokers import AlterPartitionRequestPartitionData as Partition
from quorate.metadata.protocol.brokers import AlterPartitionRequestTopicData as Topic
from quorate.metadata.protocol.isr_results import Results
from quorate.metadata.protocol.isr_rows import SKIMMED_VERSION, proposals
from quorate.metadata.protocol.sizes import ElementCount
from quorate.metadata.protocol.table import APIS, encode_response, has_error
from quorate.metadata.protocol.writing import write_message

VERSIONS = range(APIS[Request.api_key].first, APIS[Request.api_key].last + 1)
NUMBERS = [0, 0, 1, 2, 10, 256, -1, 2**31 - 1, -(2**31)]
HUGE_COUNTS = [b"\xff\x7f", b"\xff\xff\xff\xff\x07", b"\xff\xff\xff\xff\x0f", b"\xff" * 11]


def random_partition(rng, version):
    size = rng.choice([0, 1, 2, 3, 3, 4, 12] * 12 + [13, 127])
    epochs = [*NUMBERS, 2**63 - 1] if version > 2 else [-1]
    return Partition(
        partition_index=rng.choice(NUMBERS),
        leader_epoch=rng.choice(NUMBERS),
        partition_epoch=rng.choice(NUMBERS),
        leader_recovery_state=rng.choice([0, 0, 1, -128]),
        new_isr_with_epochs=tuple(
            brokers.BrokerState(broker_id=rng.choice(NUMBERS), broker_epoch=rng.choice(epochs))
            for _ in range(size)
        ),
    )


def random_topic(rng, version):
    count = rng.choice([0, 1, 1, 1, 2, 3, 4, 5] * 5 + [16, 17, 33, 126, 127])
    partitions = [random_partition(rng, version) for _ in range(min(count, 4))]
    return Topic(
        topic_id=uuid.UUID(int=rng.getrandbits(128)), partitions=tuple(rng.choices(partitions, k=count))
    )


def encoded(version, topics):
    out = bytearray()
    write_message(out, version, Request(broker_id=1, topics=tuple(topics)), is_request=True)
    return bytes(out)


def damaged_at(data, at):
    """Yields the data truncated, and with other bytes, a tagged field, a padded length and huge counts at one place."""
    yield data[:at]
    others = [b"", b"\0", b"\1", b"\2", b"\x80", b"\1\5\0", b"\1\0\2ab", bytes([data[at] | 0x80, 0])]
    for other in others + HUGE_COUNTS:
        yield data[:at] + other + data[at + 1 :]


def rows_of(topics):
    return [
        (
            topic.topic_id.bytes,
            [
                (
                    partition.partition_index,
                    partition.leader_epoch,
                    partition.partition_epoch,
                    partition.leader_recovery_state,
                    tuple(member.broker_id for member in partition.new_isr_with_epochs),
                    tuple(member.broker_epoch for member in partition.new_isr_with_epochs),
                )
                for partition in topic.partitions
            ],
        )
        for topic in topics
    ]


@pytest.fixture(params=VERSIONS)
def version(request):
    return request.param


@pytest.fixture
def compare(monkeypatch, version):
    """A function that reads bytes in both ways, and tells whether they are valid."""
    with monkeypatch.context() as patch:
        patch.delattr(Topic, "skip_usual")
        general = reading.message_reader.__wrapped__(Request, version, True)

    def outcome(read, as_rows, data, limit):
        elements = ElementCount(limit)
        try:
            request = reading.read_whole(read, Request, version, data, 0, elements, lenient=True)
        except RemoteProtocolError:
            return None
        return [*as_rows(request.topics)], elements.count, request

    def compare(data, limit=sys.maxsize):
        expected = outcome(general, rows_of, data, limit)
        assert outcome(reading.message_reader(Request, version, True), proposals, data, limit) == expected
        return expected is not None

    return compare


def test_random_requests_are_read_as_by_the_general_decoder(compare, version):
    rng, are_within_limit = random.Random(0), []
    for _ in range(150):
        data = encoded(version, [random_topic(rng, version) for _ in range(rng.randrange(5))])
        assert compare(data)
        are_within_limit.append(compare(data, rng.randrange(60)))

    assert 0.2 < sum(are_within_limit) / len(are_within_limit) < 0.8


def test_damage_at_any_byte_is_read_or_rejected_as_by_the_general_decoder(compare, version):
    members = (brokers.BrokerState(broker_id=1), brokers.BrokerState(broker_id=2))
    partition = Partition(partition_index=3, leader_epoch=4, partition_epoch=5, new_isr_with_epochs=members)
    topics = [Topic(topic_id=uuid.UUID(int=count), partitions=(partition,) * count) for count in (1, 2, 0, 1)]
    data = encoded(version, topics)

    are_valid = [compare(damaged) for at in range(len(data)) for damaged in damaged_at(data, at)]

    assert 0.1 < sum(are_valid) / len(are_valid) < 0.8


def test_a_usual_request_makes_no_object_for_a_topic_or_partition(monkeypatch):
    members = tuple(brokers.BrokerState(broker_id=id, broker_epoch=10) for id in range(12))
    partitions = [
        Partition(
            partition_index=index, leader_epoch=0, partition_epoch=0, new_isr_with_epochs=members[:size]
        )
        for index, size in enumerate([*range(13)] * 11)
    ]
    topics = [
        Topic(topic_id=uuid.UUID(int=10), partitions=tuple(partitions[:count])) for count in (1, 143, 2)
    ]
    data = encoded(SKIMMED_VERSION, topics)
    for kind in Topic, Partition:
        monkeypatch.setattr(kind, "__init__", None)

    request = reading.read_message(Request, SKIMMED_VERSION, data, 0, is_request=True)

    assert [*proposals(request.topics)] == rows_of(topics)


def random_result(rng, results):
    """Adds a partition to the results, and returns it as an object."""
    index, leader, leader_epoch, epoch = rng.choices(NUMBERS, k=4)
    if rng.random() < 0.05:
        code = rng.choice([ErrorCode.not_controller, ErrorCode.invalid_request])
        results.reject(index, code)
        return brokers.AlterPartitionResponsePartitionData(partition_index=index, error_code=code)
    isr, recovery = tuple(rng.choices(NUMBERS, k=rng.choice([0, 1, 2, 3] * 9 + [126, 127]))), rng.randrange(2)
    results.accept(index, leader, leader_epoch, isr, recovery, epoch)
    return brokers.AlterPartitionResponsePartitionData(
        partition_index=index,
        leader_id=leader,
        leader_epoch=leader_epoch,
        isr=isr,
        leader_recovery_state=recovery,
        partition_epoch=epoch,
    )


def test_random_responses_are_written_as_by_the_general_encoder(version):
    rng = random.Random(0)
    for _ in range(100):
        results, topics = Results(), []
        for _ in range(rng.randrange(4)):
            topic_id, count = uuid.UUID(int=rng.getrandbits(128)), rng.choice([0, 1, 2, 3] * 4 + [126, 127])
            results.begin_topic(topic_id.bytes, count)
            partitions = tuple(random_result(rng, results) for _ in range(count))
            topics.append(brokers.AlterPartitionResponseTopicData(topic_id=topic_id, partitions=partitions))
        packed, plain = results.response(), brokers.AlterPartitionResponse(topics=tuple(topics))

        assert encode_response(56, version, 0, packed) == encode_response(56, version, 0, plain)
        for code in ErrorCode.not_controller, ErrorCode.invalid_request:
            assert has_error(packed, code) == has_error(plain, code)
        assert packed == plain
