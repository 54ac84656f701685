"""`quorate kafka up`, as a user runs it."""

import json
import os
import pathlib
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from quorate.local.cluster import QUORATE
from quorate.local.cluster_files import ClusterSpec
from tests.cli.commands.documented_json import check_documented
from tests.e2e.conftest import needs, started
from tests.e2e.kafka.messages import everything, produce

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_WITHIN_S = 120.0


@contextmanager
def up(directory: pathlib.Path, bootstrap: str, *words: str) -> Iterator[dict[str, Any]]:
    """Yields the command's output once its brokers serve. At the end it must have stopped them cleanly."""
    command = [*QUORATE, "kafka", "up", "--bootstrap", bootstrap]
    command += ["--dir", str(directory), "--version", "4.4.0", "--output", "json", *words]
    with (directory.parent / "errors").open("w") as errors:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, text=True)
        assert process.stdout is not None
        try:
            line = process.stdout.readline()
            assert line, (directory.parent / "errors").read_text()
            check_documented("kafka up", json.loads(line))
            yield json.loads(line)
            process.send_signal(signal.SIGTERM)
            assert process.wait(_WITHIN_S) == 0, (directory.parent / "errors").read_text()
        finally:
            process.kill()
            process.communicate()


def gone(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    return False


def test_kafka_up_starts_brokers_stops_them_cleanly_and_reuses_their_directories(
    tmp_path: pathlib.Path,
) -> None:
    needs("java")
    needs("mvn")
    with started(tmp_path, ClusterSpec(controllers=1, brokers=0, metadata_version=21)) as quorum:
        controllers = quorum["bootstrap_controllers"]
        with up(tmp_path / "kafka", controllers) as first:
            assert first["cluster_id"] == quorum["cluster_id"]
            (broker,) = first["brokers"]
            assert broker["id"] == 201
            produce(first["bootstrap"], "made-by-itself", ["a", "b"], {"allow.auto.create.topics": True})
        assert gone(broker["pid"])
        said = (tmp_path / "errors").read_text()
        assert f"features upgrade --bootstrap {first['bootstrap']} --feature group.version=1" in said
        log = (tmp_path / "kafka" / "kafka-201" / "broker.log").read_text()
        assert "shut down completed" in log
        with up(tmp_path / "kafka", controllers) as again:
            assert again["bootstrap"] == first["bootstrap"]
            assert sorted(everything(again["bootstrap"], "made-by-itself", 1)) == ["a", "b"]
