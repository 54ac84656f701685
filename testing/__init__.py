"""Clusters for the tests of Python programs. They hold metadata only, unless `kafka=` adds Apache Kafka's brokers.

    with quorate.testing.cluster() as cluster:
        admin = KafkaAdminClient(bootstrap_servers=cluster.bootstrap_servers)
        cluster.kill_leader()

`pytest_plugins = ["quorate.testing"]` provides the fixture `quorate_cluster`. See docs/python-testing.md.

PYTEST_DONT_REWRITE lets a conftest.py import this package and name it as a plugin, without a warning.
"""

from quorate.testing.local_cluster import ClusterError, LocalCluster, cluster
from quorate.testing.plugin import pytest_configure

__all__ = ["ClusterError", "LocalCluster", "cluster", "pytest_configure"]
