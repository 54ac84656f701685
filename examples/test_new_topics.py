"""new_topics.py finds the topics that were created while it was stopped."""

import pathlib
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest
from kafka.admin import KafkaAdminClient

from quorate.testing import LocalCluster

PROGRAM = pathlib.Path(__file__).with_name("new_topics.py")
ONE_PARTITION = {"num_partitions": 1, "replication_factor": 1}


@contextmanager
def reported_topics(cluster: LocalCluster, state_file: pathlib.Path) -> Iterator[Iterator[str]]:
    words = [sys.executable, str(PROGRAM), cluster.bootstrap_controllers, str(state_file)]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as program:
        assert program.stdout is not None
        try:
            yield (line.split()[0] for line in program.stdout)
        finally:
            program.kill()


@pytest.mark.quorate(controllers=1, brokers=1)
def test_a_restarted_program_misses_no_topic(quorate_cluster: LocalCluster, tmp_path: pathlib.Path) -> None:
    with closing(KafkaAdminClient(bootstrap_servers=quorate_cluster.bootstrap_servers)) as admin:
        admin.create_topics({"first": ONE_PARTITION})
        with reported_topics(quorate_cluster, tmp_path / "state.json") as topics:
            assert next(topics) == "first"
            admin.create_topics({"second": ONE_PARTITION})
            assert next(topics) == "second"

        admin.create_topics({"safe": {**ONE_PARTITION, "configs": {"min.insync.replicas": "1"}}})
        admin.create_topics({"third": ONE_PARTITION})
        with reported_topics(quorate_cluster, tmp_path / "state.json") as topics:
            # The program may have been killed before it had saved that it knows "second".
            assert next(name for name in topics if name != "second") == "third"
