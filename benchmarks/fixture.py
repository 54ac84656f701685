"""Twenty tests, each with its own cluster: `python -m pytest -q --durations=3 benchmarks/fixture.py`."""

from contextlib import closing

import pytest
from kafka.admin import KafkaAdminClient

from quorate.testing import LocalCluster

pytest_plugins = ["quorate.testing"]


@pytest.mark.parametrize("number", range(20))
def test_create_a_topic(quorate_cluster: LocalCluster, number: int) -> None:
    with closing(KafkaAdminClient(**quorate_cluster.client_options())) as admin:
        assert admin.list_topics() == []
        admin.create_topics({f"orders-{number}": {"num_partitions": 3, "replication_factor": 3}})
