"""Brokers of an unpacked distribution, which has its own logging library: their output reaches broker.log."""

import os
import pathlib

import pytest
import trio

from quorate.disks.kafka_disks.kafka_broker_files import KafkaBrokerFiles
from quorate.local.kafka_distribution import from_home, java
from quorate.local.kafka_process import KafkaProcess
from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import VERSIONS, class_path

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_WITHIN_S = 60.0


@pytest.mark.parametrize("version", VERSIONS)
async def test_a_failed_broker_start_is_explained_in_the_broker_log(
    version: str, tmp_path: pathlib.Path
) -> None:
    """The distribution here has no config directory at all."""
    needs("java")
    needs("mvn")
    libraries = tmp_path / "home" / "libs"
    libraries.mkdir(parents=True)
    for archive in class_path(version, pathlib.Path(__file__).with_name("home.xml")).split(os.pathsep):
        (libraries / pathlib.Path(archive).name).symlink_to(archive)
    files = KafkaBrokerFiles(id=201, port=9292, directory=tmp_path)
    files.config.write_text("process.roles=broker\nnode.id=201\ncontroller.listener.names=CONTROLLER\n")

    broker = KafkaProcess(files, java=java(), class_path=from_home(tmp_path / "home"))
    await broker.start()
    with trio.fail_after(_WITHIN_S):
        assert await broker.wait() != 0

    assert "INFO Registered" in files.log.read_text()
    assert "ERROR Exiting Kafka due to fatal exception" in broker.last_output()
    assert "controller.quorum" in broker.last_output()
