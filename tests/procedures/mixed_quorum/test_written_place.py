"""A file that `--write-from` writes has the voter's address, and a directory on the volume of Kafka's."""

import os
import pathlib

import pytest

from quorate.metadata.command_errors import WrongUsage
from quorate.procedures.mixed_quorum import new_directory
from quorate.procedures.mixed_quorum.kafka_files import ControllerLocation, read_kafka_file, write_from
from quorate.procedures.mixed_quorum.new_directory import choose_directory
from quorate.procedures.mixed_quorum.systemd_unit import UNIT_FILE
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, run_beside
from tests.rigs.ports import free_port

CHECK = ("quorum", "check-controller")
FILE = pathlib.Path("quorate.toml")


@pytest.fixture
def volume(tmp_path, monkeypatch):
    """A directory that counts as a mount point. A real mount needs privileges."""
    path, is_mount = tmp_path / "volume", os.path.ismount
    path.mkdir()
    monkeypatch.setattr(os.path, "ismount", lambda asked: asked == path or is_mount(asked))
    return path


@pytest.mark.parametrize("host", ["", "0.0.0.0", "[::]"])
async def test_an_open_host_becomes_the_logged_address(run, tmp_path, host):
    kafka = DescribedKafka(listeners=f"C0://{host}:{free_port()}").with_followers()
    path = tmp_path / "quorate.properties"
    async with kafka.serving():
        ran = await run_beside(run, *CHECK, path, "--write-from", kafka.saved(tmp_path / "kafka.properties"))

    assert (ran.code, "Warning" in ran.out) == (0, False)
    assert f"advertised.listeners=C0://{kafka.address}\n" in path.read_text()


def test_open_hosts_of_all_listeners_become_that_of_the_static_voter(tmp_path):
    kafka = DescribedKafka(
        listeners="C0://:9093,C1://:9094",
        controller_listener_names="C0,C1",
        controller_quorum_voters="7@a:1,70@b:2",
    )
    source = read_kafka_file(pathlib.Path(kafka.saved(tmp_path / "kafka.properties")))

    written = write_from(source, tmp_path / FILE, ControllerLocation())

    assert (written.changed["advertised.listeners"], written.lacks_host) == ("C0://b:2,C1://b:9094", False)


def test_the_directory_is_beside_the_target_of_a_link(tmp_path, volume):
    (volume / "kafka").mkdir()
    (tmp_path / "link").symlink_to(volume / "kafka")

    assert choose_directory(tmp_path / "link", FILE, 3, has_partitions=True) == volume / "kafka-quorate-3"


def test_the_directory_is_inside_a_mount_point_unless_a_broker_uses_that(volume):
    assert choose_directory(volume, FILE, 3, has_partitions=False) == volume / "quorate-3"
    with pytest.raises(WrongUsage, match="no default"):
        choose_directory(volume, FILE, 3, has_partitions=True)


def test_the_units_file_gets_the_units_directory_only_on_kafkas_volume(volume, monkeypatch):
    with pytest.raises(WrongUsage, match="no default"):
        choose_directory(volume, UNIT_FILE, 3, has_partitions=False)
    (volume / "kafka").mkdir()
    monkeypatch.setattr(new_directory, "UNIT_DIRECTORY", volume / "state")

    assert choose_directory(volume / "kafka", UNIT_FILE, 3, has_partitions=False) == volume / "state"


async def test_a_directory_among_partitions_and_another_voters_address_are_found(run, tmp_path):
    kafka = DescribedKafka(process_roles="broker,controller", log_dirs=str(tmp_path))
    source = ("--write-from", kafka.saved(tmp_path / "kafka.properties"))
    place = ("--node-id", 4, "--address", kafka.address, "--metadata-log-dir", tmp_path / "quorate")
    async with kafka.serving():
        ran = await run_beside(run, *CHECK, tmp_path / FILE, *source, *place)

    assert ran.code == 10
    assert "inside a log directory of the Kafka broker" in ran.out
    assert "the address of voter 70" in ran.out


def test_a_user_who_cannot_write_beside_kafkas_directory_gets_a_prepared_sibling(tmp_path, monkeypatch):
    kafka, sibling = tmp_path / "kafka", tmp_path / "kafka-quorate-3"
    kafka.mkdir()
    monkeypatch.setattr("os.access", lambda path, _mode: path != tmp_path)

    assert choose_directory(kafka, FILE, 3, has_partitions=False) == kafka / "quorate-3"
    sibling.mkdir()
    assert choose_directory(kafka, FILE, 3, has_partitions=False) == sibling
