"""A member with a dataLogDir leaves a trace in dataDir, and does not start without its log."""

import errno
import shutil
from pathlib import Path

import attrs
import pytest

from quorate.ensemble.config.member_config import standalone_config
from quorate.ensemble.main import running_member
from quorate.ensemble.storage.conversion import import_tree
from quorate.ensemble.storage.log_trace import TRACE, traced_directory, update_trace_file
from quorate.ensemble.storage.source import SourceRefused
from quorate.metadata.files import RealFiles
from quorate.network.addresses import Address
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from tests.ensemble.storage.conversion_rig import CONFIG, source


async def run(home: Path, logs: str, create: str | None = None) -> set[str]:
    """Starts the member on a dataLogDir, and returns the children of the root."""
    config = attrs.evolve(standalone_config(home / logs, Address("127.0.0.1", 0)), data_dir=home / "data")
    async with (
        running_member(config) as running,
        connected(ConnectSettings(hosts=str(running.address), connect_timeout_ms=60_000)) as zookeeper,
    ):
        if create:
            await zookeeper.create(create)
        return set(await zookeeper.children("/")) - {"zookeeper"}


@pytest.mark.parametrize("is_emptied", [False, True])
async def test_a_member_without_its_log_starts_only_once_the_trace_is_removed(
    tmp_path: Path, is_emptied: bool
) -> None:
    await run(tmp_path, "logs", "/a")
    shutil.rmtree(tmp_path / "logs")
    if is_emptied:
        (tmp_path / "logs" / "lost+found").mkdir(parents=True)

    with pytest.raises(SourceRefused, match=f"(?s)log is missing.*mount.*move {tmp_path}/data/{TRACE}"):
        await run(tmp_path, "logs")
    assert (tmp_path / "logs").exists() == is_emptied
    (tmp_path / "data" / TRACE).unlink()
    assert await run(tmp_path, "logs") == set()


@pytest.mark.parametrize("other", ["other", "data"])
async def test_a_changed_or_removed_key_needs_the_files_to_move_too(tmp_path: Path, other: str) -> None:
    await run(tmp_path, "logs", "/a")

    with pytest.raises(SourceRefused, match=f"set dataLogDir={tmp_path}/logs again"):
        await run(tmp_path, other)
    shutil.copytree(tmp_path / "logs", tmp_path / other, dirs_exist_ok=True)
    assert await run(tmp_path, other, "/b") == {"a", "b"}
    assert traced_directory(RealFiles(), tmp_path / "data") == (None if other == "data" else tmp_path / other)


async def test_the_key_cannot_go_back_to_an_outdated_copy(tmp_path: Path) -> None:
    await run(tmp_path, "logs", "/a")
    shutil.copytree(tmp_path / "logs", tmp_path / "other")
    await run(tmp_path, "other", "/b")

    with pytest.raises(SourceRefused, match="outdated copy"):
        await run(tmp_path, "logs")


@pytest.mark.parametrize("logs", ["logs", "other"])
async def test_an_import_replaces_the_log(tmp_path: Path, logs: str) -> None:
    await run(tmp_path, "logs", "/lost")
    shutil.rmtree(tmp_path / logs, ignore_errors=True)
    import_tree(attrs.evolve(CONFIG, directory=tmp_path / logs, data_dir=tmp_path / "data"), source)

    assert await run(tmp_path, logs) == {"a"}


async def test_a_directory_of_an_earlier_release_gets_its_trace(tmp_path: Path) -> None:
    await run(tmp_path, "logs", "/a")
    (tmp_path / "data" / TRACE).unlink()

    assert await run(tmp_path, "logs") == {"a"}
    assert (tmp_path / "data" / TRACE).read_text() == f"{tmp_path}/logs\n"


def test_a_read_only_data_dir_is_a_note(tmp_path: Path) -> None:
    class ReadOnly(RealFiles):
        def make_directory(self, directory: Path) -> None:
            raise OSError(errno.EROFS, "Read-only file system")

    (note,) = update_trace_file(attrs.evolve(CONFIG, data_dir=tmp_path), ReadOnly())
    assert "(Read-only file system): if dataLogDir is lost, this member starts empty" in note
