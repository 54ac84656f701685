"""Clusters for the tests of Python programs. They hold metadata only, unless `kafka=` adds Apache Kafka brokers.

    with quorate.testing.cluster() as cluster:
        admin = KafkaAdminClient(bootstrap_servers=cluster.bootstrap_servers)
        cluster.kill_leader()

`ensemble()` runs a ZooKeeper ensemble. pytest finds the fixtures `quorate_cluster` and `quorate_ensemble` by itself.
See docs/python-testing.md.

Every run of pytest in the environment imports this package, so its names are imported at their first use.
PYTEST_DONT_REWRITE lets a conftest.py import this package and name it in `pytest_plugins`, without a warning.
"""

import importlib
from typing import TYPE_CHECKING

from quorate.testing.plugin import pytest_configure

__all__ = ["ClusterError", "LocalCluster", "LocalEnsemble", "cluster", "ensemble", "pytest_configure"]

if TYPE_CHECKING:
    from quorate.testing.calls import ClusterError
    from quorate.testing.local_cluster import LocalCluster, cluster
    from quorate.testing.local_ensemble import LocalEnsemble, ensemble
else:

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from quorate.metadata import system

        if reason := system.unsupported():
            raise ImportError(reason)
        module = "local_ensemble" if name.lower().endswith("ensemble") else "local_cluster"
        return getattr(importlib.import_module(f"{__name__}.{module}"), name)
