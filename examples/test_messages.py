"""Producing and consuming need Apache Kafka brokers, and so Java and Maven."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer

from quorate.testing import LocalCluster


@pytest.mark.quorate(kafka="4.4.0", secure=True)
def test_a_message_is_consumed_after_a_failover(quorate_cluster: LocalCluster) -> None:
    config = quorate_cluster.librdkafka_config()
    producer = Producer(config)
    producer.produce("orders", b"two coffees")
    assert producer.flush(120) == 0

    quorate_cluster.kill_leader()

    with closing(Consumer({**config, "group.id": "billing", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["orders"])
        message = consumer.poll(120)
    assert message is not None
    assert message.value() == b"two coffees"
