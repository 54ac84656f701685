"""The files that become a member's first snapshot: those of releases 0.1, and Apache's."""

import gzip
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.storage.apache_directory import read_apache_directory
from quorate.ensemble.storage.apache_format import Unreadable
from quorate.ensemble.storage.compression import TooLarge, unpacked
from quorate.ensemble.storage.conversion import import_tree
from quorate.ensemble.storage.old_journal import read_old_directory
from quorate.ensemble.storage.source import SourceRefused, SourceTree
from quorate.metadata.files import replace_file
from quorate.zookeeper.acls import OPEN, READ_ONLY
from quorate.zookeeper.jute import Writer
from tests.ensemble.storage import artefacts, building
from tests.ensemble.storage.building import apache_create, apache_header, apache_node
from tests.fuzz.target import SEPARATOR, Parser, Target
from tests.fuzz.targets.jute import blocks, busy_host
from tests.fuzz.targets.samples import released_files
from tests.raft.log.faulty_files import FaultyFiles

_JOURNAL: Final = f"journal.{0:016x}"
_SEAL_BYTES: Final = 13
_TREE: Final = building.apache_snapshot(
    apache_node("/a", b"one", acl=1, zxid=1),
    apache_node("/a/mine", owner=7, zxid=2),
    apache_node("/container", owner=-(2**63), zxid=3),
    acls={1: READ_ONLY},
    sessions=[7],
)


def journal(data: bytes, directory: Path) -> None:
    raw_journal(_framed(data), directory)


def raw_journal(data: bytes, directory: Path) -> None:
    _convert({_JOURNAL: data}, lambda disk: read_old_directory(disk, directory))


def snapshot(data: bytes, directory: Path) -> None:
    _convert({f"snapshot.{0:016x}": _framed(data)}, lambda disk: read_old_directory(disk, directory))


def apache(data: bytes, directory: Path) -> None:
    """A snapshot without its seal, then transactions."""
    tree, *transactions = data.split(SEPARATOR)
    contents = {"snapshot.0": building.sealed(tree), "log.1": building.apache_log(*transactions)}
    _convert(contents, lambda disk: read_apache_directory(disk, directory, directory))


def raw_apache_log(data: bytes, directory: Path) -> None:
    _convert({"log.1": data}, lambda disk: read_apache_directory(disk, directory, directory))


def compressed(data: bytes, _: Path) -> None:
    unpacked(data, 1024 * 1024)


def _framed(data: bytes) -> bytes:
    return b"".join(map(building.frame, data.split(SEPARATOR)))


def _convert(contents: dict[str, bytes], read: Callable[[FaultyFiles], SourceTree]) -> None:
    """A member must be able to load what the conversion has committed."""
    before, after, home = FaultyFiles(), FaultyFiles(), Path("member")
    for name, content in contents.items():
        replace_file(before, home / name, content)
    found = import_tree(MemberConfig(directory=home), lambda: read(before), after)
    assert blocks(building.first_state(home, after)) == blocks(found.state)


def _journal_seeds() -> list[bytes]:
    payloads = [building.journal_payload(entry.transaction) for entry in busy_host().take_entries()]
    return [SEPARATOR.join(payloads), SEPARATOR.join(payloads[:3])]


def _raw_journal_seeds() -> list[bytes]:
    return [released_files()[f"zookeeper-mode/zookeeper/{_JOURNAL}"][:4000], *map(_framed, _journal_seeds())]


def _snapshot_seeds() -> list[bytes]:
    return [SEPARATOR.join(building.old_snapshot_payloads(busy_host().member.state))]


def _apache_transactions() -> Iterator[bytes]:
    yield apache_create(1, "/a")
    yield apache_header(2, -10).i32(6000).done()
    yield apache_header(3, 19).text("/container").buffer(None).acl(OPEN).i32(2).done()
    yield apache_header(4, 21).text("/a/ttl").buffer(b"x").acl(OPEN).i32(2).i64(1000).done()
    yield apache_header(5, 5).text("/a").buffer(b"two").i32(1).done()
    yield apache_header(6, 7).text("/a").acl(READ_ONLY).i32(1).done()
    yield apache_header(7, 14).i32(1).i32(2).buffer(Writer().text("/a/ttl").done()).done()
    yield apache_header(8, -1).i32(-101).done()
    yield apache_header(9, -11).i32(1).text("/a/mine").done()


def _real_files(name: str, prefix: str) -> list[bytes]:
    """The lowest zxid first."""
    with tarfile.open(artefacts.DIRECTORY / f"{name}.tar.xz") as archive:
        found = [one for one in archive if Path(one.name).name.startswith(prefix)]
        found.sort(key=lambda one: int(one.name.split(".")[1], 16))
        return [archive.extractfile(one).read() for one in found]


def _apache_log_seeds() -> list[bytes]:
    return [building.apache_log(*_apache_transactions()), _real_files("3.8.4-gz", "log.")[0][:3000]]


TARGET: Final = Target(
    (
        Parser(journal, (SourceRefused,), _journal_seeds),
        Parser(raw_journal, (SourceRefused,), _raw_journal_seeds),
        Parser(snapshot, (SourceRefused,), _snapshot_seeds),
        Parser(
            apache,
            (SourceRefused,),
            lambda: [SEPARATOR.join([_TREE[:-_SEAL_BYTES], *_apache_transactions()])],
        ),
        Parser(raw_apache_log, (SourceRefused,), _apache_log_seeds),
        Parser(
            compressed,
            (Unreadable, TooLarge),
            lambda: [gzip.compress(_TREE, mtime=0), _real_files("3.8.4-snappy", "snapshot.")[0]],
        ),
    ),
    ("ensemble/storage/", "ensemble/records.py", "ensemble/snapshot.py"),
)
