"""kafka-python: a failover, and ACLs."""

from contextlib import closing

import pytest
from kafka.admin import KafkaAdminClient
from kafka.errors import TopicAlreadyExistsError, TopicAuthorizationFailedError

from quorate.testing import LocalCluster

ORDERS = {"orders": {"num_partitions": 6, "replication_factor": 3}}


def test_a_topic_survives_a_failover(quorate_cluster: LocalCluster) -> None:
    with closing(KafkaAdminClient(bootstrap_servers=quorate_cluster.bootstrap_servers)) as admin:
        admin.create_topics(ORDERS)

        killed = quorate_cluster.kill_leader()

        assert quorate_cluster.leader() != killed
        with pytest.raises(TopicAlreadyExistsError):
            admin.create_topics(ORDERS)


@pytest.mark.quorate(secure=True, controllers=1)
def test_a_user_without_acls_cannot_create_topics(quorate_cluster: LocalCluster) -> None:
    app = KafkaAdminClient(**quorate_cluster.client_options("app"))
    with closing(app), pytest.raises(TopicAuthorizationFailedError):
        app.create_topics(ORDERS)
