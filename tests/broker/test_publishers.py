"""The order of the publishers, and the log messages about a new image."""

import uuid

import attrs
import pytest
import structlog

from quorate.broker.loader import MetadataLoader, Publication
from quorate.broker.publishers import Publishers, change_messages, log_changes
from quorate.metadata.acls.permissions import Operation, Permission
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import NodeId, Offset
from quorate.metadata.records import (
    AnyRecord,
    BeginTransactionRecord,
    BrokerRegistrationChangeRecord,
    EndTransactionRecord,
    RegisterBrokerRecord,
    RemoveTopicRecord,
    TopicRecord,
    UnregisterBrokerRecord,
)
from quorate.metadata.records.features import format_records
from tests.broker.logs import sealed
from tests.network.security.rights import acl_records, on_topic
from tests.rigs.counting import lines_executed

REGISTER = RegisterBrokerRecord(
    version=3,
    broker_id=NodeId(1),
    incarnation_id=uuid.UUID(int=500),
    broker_epoch=7,
    end_points=(),
    features=(),
    rack=None,
    fenced=True,
)
CHANGE = BrokerRegistrationChangeRecord(version=2, broker_id=NodeId(1), broker_epoch=7)


def topic(number: int) -> TopicRecord:
    return TopicRecord(name=f"t{number}", topic_id=uuid.UUID(int=1000 + number))


def published(*batches: list[AnyRecord]) -> list[Publication]:
    loader = MetadataLoader()
    log = sealed([[*format_records()], *batches])
    publications = [loader.take([batch], Offset(batch.end_offset)) for batch in log]
    return [one for one in publications if one is not None]


def test_all_publishers_are_called_in_order_even_if_one_fails() -> None:
    called: list[str] = []

    def failing(publication: Publication) -> None:
        raise ValueError("odd image")

    publishers = Publishers(
        {
            "first": lambda p: called.append(f"first {p.image.offset}"),
            "odd": failing,
            "last": lambda p: called.append(f"last {p.image.offset}"),
        }
    )
    (publication,) = published()
    with structlog.testing.capture_logs() as logs:
        publishers.publish(publication)
    assert called == ["first 0", "last 0"]
    assert publishers.failures == 1
    assert [(line["publisher"], line["log_level"]) for line in logs] == [("odd", "error")]


def test_the_log_says_what_changed() -> None:
    changes = published(
        [topic(1)],
        [REGISTER],
        [attrs.evolve(CHANGE, fenced=False)],
        [attrs.evolve(CHANGE, in_controlled_shutdown=True)],
        [attrs.evolve(CHANGE, fenced=True)],
        [UnregisterBrokerRecord(broker_id=NodeId(1), broker_epoch=7)],
        [RemoveTopicRecord(topic_id=topic(1).topic_id), *(topic(n) for n in range(2, 9))],
    )
    assert [list(change_messages(one)) for one in changes] == [
        ["the first image (brokers: 0, topics: 0, partitions: 0)"],
        ["created 1 topic: t1"],
        ["broker 1 registered with epoch 7"],
        ["broker 1 is unfenced"],
        ["broker 1 is about to stop"],
        ["broker 1 is fenced"],
        ["broker 1 is not registered any more"],
        ["created 7 topics: t2, t3, t4, t5, t6 and 2 more", "deleted 1 topic: t1"],
    ]


def test_acl_hosts_that_match_no_client_are_logged_once() -> None:
    (acl,) = acl_records([on_topic(Operation.READ, "orders")], permission=Permission.DENY, host="10.0.0.0/99")
    loader = MetadataLoader()
    log = sealed([[*format_records(), acl], [topic(1)]])
    with structlog.testing.capture_logs() as logs:
        for batch in log:
            publication = loader.take([batch], Offset(batch.end_offset))
            assert publication is not None
            log_changes(publication)

    (warning,) = [line["event"] for line in logs if line["log_level"] == "warning"]
    assert warning.startswith("ACLs deny nothing for the host '10.0.0.0/99'")


def test_a_broken_invariant_in_a_publisher_ends_the_process() -> None:
    def broken(publication: Publication) -> None:
        raise InvariantViolated("cannot be")

    (publication,) = published()
    with pytest.raises(InvariantViolated):
        Publishers({"broken": broken}).publish(publication)


def test_logging_a_transaction_does_not_visit_the_other_topics() -> None:
    def work(other_topics: int) -> int:
        *_, publication = published(
            [topic(n) for n in range(10, 10 + other_topics)],
            [BeginTransactionRecord(), topic(1), REGISTER],
            [topic(2), EndTransactionRecord()],
        )
        lines: list[str] = []
        count = lines_executed(lambda: lines.extend(change_messages(publication)))
        assert lines == ["created 2 topics: t1, t2", "broker 1 registered with epoch 7"]
        return count

    assert work(500) == work(1)
