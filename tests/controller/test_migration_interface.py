"""Only a controller whose configuration enables the live migration loads it."""

import pathlib
import sys
from collections.abc import Iterable
from typing import Final

import pytest

from quorate.controller.migration_interface import load_migration
from quorate.local.server_process import ServerFiles, ServerProcess, node_settings, start_command
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.server.config.settings import InvalidSettings
from tests.broker.running_nodes import BROKER, CONTROLLER, TIMEOUT_MS, NodeDirectories, formatted
from tests.rigs.ports import free_port
from tests.rigs.waiting import until
from tests.server.listener_ports import config

_COMMAND_THAT_LISTS_ITS_MODULES: Final = """
import sys
from quorate.cli.entry import main
main()
print(*sys.modules)
"""
_MIGRATION: Final = ("quorate.controller.migration", "kazoo")
_UNUSED: Final = (*_MIGRATION, "quorate.zookeeper", "prometheus_client")


def within(modules: Iterable[str], packages: Iterable[str]) -> list[str]:
    prefixes = tuple(f"{package}." for package in packages)
    return [module for module in modules if f"{module}.".startswith(prefixes)]


def node(role: str, place: NodeDirectories, settings: dict[str, str]) -> ServerProcess:
    """Returns `quorate ROLE start` in a new interpreter. The last line of its output lists its modules."""
    node_id, port = (CONTROLLER, place.port) if role == "controller" else (BROKER, free_port())
    files = ServerFiles(id=node_id, port=port, config=place.root / f"{role}-process" / "node.properties")
    shared = {
        "metadata.log.dir": str(place.root / role),
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{place.port}",
        "quorate.free.space.floor.bytes": "0",
    }
    files.write(node_settings(role, files) | shared | settings)
    launcher = [sys.executable, "-P", "-c", _COMMAND_THAT_LISTS_ITS_MODULES]
    return ServerProcess(files, start_command(role, files.config, launcher))


async def modules_after_a_write(
    directory: pathlib.Path, controller_settings: dict[str, str]
) -> tuple[list[str], list[str]]:
    """Runs a controller and a broker, creates a topic, and returns the modules that each has loaded by its exit."""
    place = formatted(directory)
    controller, broker = node("controller", place, controller_settings), node("broker", place, {})
    try:
        await controller.start()
        await broker.start()
        await until(
            lambda: any(" serving " in line for line in broker.lines()),
            lambda: "\n".join(controller.lines() + broker.lines()),
            within_s=120,
            every_s=0.05,
        )
        async with open_client([Address("127.0.0.1", broker.files.port)]) as client:
            topic = CreatableTopic(name="orders", num_partitions=1, replication_factor=1)
            response = await client.call_controller(CreateTopicsRequest(topics=(topic,)), TIMEOUT_MS)
        assert [created.error_code for created in response.topics] == [ErrorCode.none]
    finally:
        await broker.stop(60)
        await controller.stop(60)
    of_controller, of_broker = controller.lines()[-1].split(), broker.lines()[-1].split()
    assert "quorate.controller.main" in of_controller
    assert "quorate.broker.main" in of_broker
    return of_controller, of_broker


async def test_plain_nodes_load_no_zookeeper_code_and_no_metrics_server(tmp_path):
    of_controller, of_broker = await modules_after_a_write(tmp_path, {})

    assert within(of_controller, _UNUSED) == []
    assert within(of_broker, _UNUSED) == []


@pytest.mark.slow
async def test_keys_that_remain_after_a_migration_load_neither_it_nor_kazoo(tmp_path):
    of_controller, _ = await modules_after_a_write(tmp_path, {"zookeeper.session.timeout.ms": "6000"})

    assert within(of_controller, _MIGRATION) == []


def test_connection_keys_are_validated_although_the_migration_is_disabled(tmp_path):
    with pytest.raises(InvalidSettings, match="NAME:PASSWORD") as raised:
        config(tmp_path, 9093, quorate_zookeeper_digest="hunter2")

    assert "hunter2" not in str(raised.value)


def test_the_stores_for_zookeeper_reach_the_node_only_with_the_migration(tmp_path):
    connection = {
        "zookeeper_connect": "127.0.0.1:2181",
        "zookeeper_ssl_client_enable": "true",
        "zookeeper_ssl_truststore_location": str(tmp_path / "ca.pem"),
    }
    enabled = load_migration(config(tmp_path, 9093, zookeeper_metadata_migration_enable="true", **connection))

    assert enabled.tls.trusted.path == tmp_path / "ca.pem"
    assert load_migration(config(tmp_path, 9093, **connection)) is None
