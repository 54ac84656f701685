"""The steps of docs/kafka-configuration.md, applied to a playbook for Kafka, and run on three hosts."""

import contextlib
import json
import pathlib
import re
import shlex
import sys
from collections.abc import Iterator
from typing import Final

import pytest

from tests import ROOT
from tests.deploy.terminal import Terminal, steps_of
from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.kafka.messages import Stream, everything, produce
from tests.e2e.playbook.hosts import HOST_IDS, open_workstation
from tests.rigs import jvms
from tests.rigs.namespaces import in_own_namespace
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_PAGE: Final = "kafka-configuration.md"
_TEXT: Final = (ROOT / "docs" / _PAGE).read_text()
_CONFIGURATION, _FOR_OLDER_BROKERS, _CLUSTER_ID = re.findall(r"```properties\n(.*?)```", _TEXT, re.DOTALL)
_KAFKA_PLAYBOOK: Final = pathlib.Path(__file__).with_name("playbook.sh").read_text()
_ALL_ROLES: Final = "controller broker health_check"
_BROKERS: Final = "10.0.0.1:9092,10.0.0.2:9092,10.0.0.3:9092"
_CONTROLLERS: Final = _BROKERS.replace("9092", "9093")
_LOCALHOST: Final = "advertised.listeners=CONTROLLER://localhost:9093"


def _changed_playbook() -> str:
    playbook = _KAFKA_PLAYBOOK
    for old, new in re.findall(r"^-(kafka.*)\n\+(.*)$", _TEXT, re.MULTILINE):
        assert playbook.count(old) == 1, old
        playbook = playbook.replace(old, new)
    return playbook


class Operator:
    """Works at the workstation, and keeps a playbook there."""

    def __init__(self, terminal: Terminal, directory: pathlib.Path, playbook: str, custom: str = "") -> None:
        self.terminal = terminal
        self._directory = directory
        (directory / "playbook.sh").write_text(playbook)
        self.customize(custom)

    def customize(self, properties: str) -> None:
        self.terminal.run(f"export CONTROLLER_CUSTOM_PROPERTIES={shlex.quote(properties)}")

    def play(self, roles: str) -> None:
        self.terminal.run(f"bash playbook.sh {roles}")

    def crash(self, host_id: int) -> None:
        self.terminal.run(
            f"on-host {host_id} sh -c 'kill -KILL $(cat controller.pid) && flock controller.lock true'"
        )

    def lose_disk(self, host_id: int) -> None:
        self.crash(host_id)
        self.terminal.run(f"on-host {host_id} rm -r controller")

    def check_quorum(self) -> dict[int, str]:
        """Follows the page, and returns the directory ids on the hosts once those are the voters."""
        watch, _ = steps_of(_PAGE, "3. Run the playbook, and check the cluster")
        self.terminal.follow(watch)
        on_hosts = {host_id: self._directory_id(host_id) for host_id in HOST_IDS}
        # The quorum is healthy also between the removal of a lost disk and the addition of the new one.
        wait_until(lambda: self._voters() == on_hosts)
        return on_hosts

    def _voters(self) -> dict[int, str]:
        self.terminal.run(f"quorate quorum status --bootstrap {_CONTROLLERS} --json > status.json; true")
        status = json.loads((self._directory / "status.json").read_text())
        nodes = status["nodes"] if status.get("healthy") else []
        return {node["id"]: node["directory_id"] for node in nodes if node["role"] == "voter"}

    def check_cluster(self) -> None:
        _, health = steps_of(_PAGE, "3. Run the playbook, and check the cluster")
        self.terminal.follow(health)

    def create_topic(self, name: str) -> None:
        self.terminal.run(
            f"quorate topics create --topic {name} --partitions 3 --replication-factor 3 --bootstrap {_BROKERS}"
        )

    def format_to_join(self, host_id: int) -> None:
        (step,) = steps_of(_PAGE, "When a controller loses its disk")
        (cluster_id,) = re.findall(r"CLUSTER_ID=(\S+)", _KAFKA_PLAYBOOK)
        self.terminal.run(f"CLUSTER_ID={cluster_id}")
        self.terminal.follow(step._replace(command=f"on-host {host_id} {step.command}"))

    def _directory_id(self, host_id: int) -> str:
        identity = (self._directory / f"host-{host_id}/controller/meta.properties").read_text()
        return re.findall(r"directory\.id=(\S+)", identity)[0]


@pytest.fixture
def stack() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def kafka_releases() -> None:
    """Downloads them, which Maven cannot do inside the namespace."""
    needs("java")
    needs("mvn")
    for version in VERSIONS:
        jvms.release(version)


def _await_traffic(stream: Stream) -> None:
    target = len(stream.acknowledged) + 100
    wait_until(lambda: len(stream.acknowledged) >= target, within_s=120)


@in_own_namespace
def test_the_controllers_of_the_playbook_form_a_quorum_and_replace_a_lost_disk(tmp_path, stack):
    operator = Operator(open_workstation(tmp_path, stack, None), tmp_path, _changed_playbook())

    operator.play("controller")
    before = operator.check_quorum()
    operator.lose_disk(1)
    operator.play("controller")
    after = operator.check_quorum()

    assert [host_id for host_id in HOST_IDS if before[host_id] != after[host_id]] == [1]
    written = (tmp_path / "host-1/controller.properties").read_text()
    assert written.replace(f"{tmp_path}/host-1", "/var/lib/kafka").split() == _CONFIGURATION.split()

    operator.customize(_CLUSTER_ID)
    operator.lose_disk(2)
    operator.play("controller")

    assert operator.check_quorum()[2] != after[2]


@pytest.mark.full
@pytest.mark.parametrize(
    ("version", "custom"),
    [(VERSIONS[-1], ""), (VERSIONS[0], _FOR_OLDER_BROKERS), (VERSIONS[-1], _LOCALHOST)],
    ids=["newest", "oldest", "localhost"],
)
@in_own_namespace
def test_no_message_is_lost_while_the_playbook_repeats_and_replaces_disks(
    tmp_path, stack, kafka_releases, version, custom
):
    operator = Operator(open_workstation(tmp_path, stack, version), tmp_path, _changed_playbook(), custom)
    operator.play(_ALL_ROLES)
    voters = operator.check_quorum()
    operator.check_cluster()
    operator.create_topic("orders")

    with Stream(_BROKERS, "orders", partitions=3, per_second=20) as stream:
        _await_traffic(stream)
        operator.play(_ALL_ROLES)
        assert operator.check_quorum() == voters

        operator.lose_disk(1)
        _await_traffic(stream)
        operator.play(_ALL_ROLES)
        operator.check_quorum()

        operator.lose_disk(2)
        operator.format_to_join(2)
        operator.play("controller")
        operator.check_quorum()
        operator.check_cluster()

        operator.crash(3)  # only the two new disks remain
        operator.create_topic("payments")
        produce(_BROKERS, "payments", ["paid"])
        _await_traffic(stream)

    stream.check()
    assert everything(_BROKERS, "payments", 3) == ["paid"]
    sys.stdout.write(f"Kafka {version}: {len(stream.acknowledged)} messages acknowledged, each read once\n")


@pytest.mark.full
@in_own_namespace
def test_the_unchanged_playbook_starts_kafka(tmp_path, stack, kafka_releases):
    operator = Operator(open_workstation(tmp_path, stack, VERSIONS[-1]), tmp_path, _KAFKA_PLAYBOOK)

    operator.play(_ALL_ROLES)
    operator.create_topic("orders")
    produce(_BROKERS, "orders", ["ordered"])

    assert everything(_BROKERS, "orders", 3) == ["ordered"]
