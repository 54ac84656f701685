"""confluent-kafka: a cluster with a configuration of its own."""

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from quorate.testing import LocalCluster


@pytest.mark.quorate(controller_config={"delete.topic.enable": False})
def test_deletion_can_be_disabled(quorate_cluster: LocalCluster) -> None:
    admin = AdminClient(quorate_cluster.librdkafka_config())
    admin.create_topics([NewTopic("orders", num_partitions=1)])["orders"].result()

    with pytest.raises(KafkaException, match="TOPIC_DELETION_DISABLED"):
        admin.delete_topics(["orders"])["orders"].result()
