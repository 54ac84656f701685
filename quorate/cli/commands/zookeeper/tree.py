"""`quorate zookeeper dump`, `load`, `ls` and `get`: copy a znode tree to or from a file, and print znodes.

They connect to a running ensemble. All but `load` can read a server's data directory or a backup instead.
"""

import base64
import contextlib
import gzip
import pathlib
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from typing import Annotated, Any, Concatenate, Final

import attrs
import trio
import typer

from quorate.admin.client.zookeeper_settings import check_hosts, load_zookeeper_settings
from quorate.admin.client.zookeeper_trees import read_dump_file
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural, printable
from quorate.cli.commands.zookeeper.losses import (
    BACKUP,
    Loss,
    dump_losses,
    load_losses,
    masked_acls,
    summarize_paths,
)
from quorate.cli.terminal.make_command import make_command, offline_command
from quorate.cli.terminal.options import CommandConfigOption, OutputOption
from quorate.cli.terminal.output import OutputFormat, Printer, announce, warn
from quorate.cli.terminal.running_note import note_running
from quorate.cli.terminal.zookeeper_option import ZooKeeperOption
from quorate.disks.metadata_logs.member_log import read_state
from quorate.ensemble.storage.log_trace import traced_directory
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.files import RealFiles, replace_file
from quorate.metadata.path_checks import exists, is_file
from quorate.metadata.printable import Lines
from quorate.raft.log.layout import META_PROPERTIES
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.client.connect_settings import authenticates
from quorate.zookeeper.client.session import KazooZooKeeper, connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.kafka_acls import CREATOR, KafkaAcls
from quorate.zookeeper.paths import ROOT, child_of, parent_of
from quorate.zookeeper.tree import ZnodeTree
from quorate.zookeeper.tree_dump import STAT_KEYS, Dump, dump_lines, dump_of
from quorate.zookeeper.tree_loading import (
    COUNTER_STEPS,
    Ephemerals,
    counter_steps,
    load_tree,
    loaded_paths,
    read_dump,
)
from quorate.zookeeper.znodes import Create, ErrorCode, Stat, Znode, ZooKeeperError

_WITHOUT_ACLS: Final = "or add --no-acls, which opens the znodes to all clients"

ConnectTimeoutOption = Annotated[
    float | None,
    typer.Option(
        "--timeout",
        metavar="SECONDS",
        min=0.1,
        max=3600,
        help="Give up connecting after this time, with exit code 3. Default: as in the settings file, or 10.",
    ),
]
PathArgument = Annotated[str, typer.Argument(metavar="PATH", help="The znode.")]
FileArgument = Annotated[
    pathlib.Path,
    typer.Argument(
        metavar="FILE", help="The dump: one JSON object per line; compressed if the name ends with .gz."
    ),
]
_DirectoryOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--directory",
        "-d",
        metavar="PATH",
        help="Read a member's directory (also while it runs), a snapshot in it, or a backup, instead of --zookeeper.",
    ),
]
_CounterStepsOption = Annotated[
    int | None,
    typer.Option(
        "--counter-steps",
        metavar="N",
        min=0,
        help="Create and delete at most this many znodes to restore sequence counters, and lower the others. "
        f"Default: refuse a dump that needs more than {COUNTER_STEPS}.",
    ),
]
_RestoreAclsOption = Annotated[
    bool,
    typer.Option("--acls/--no-acls", help="Restore the dump's ACLs. The target must offer their schemes."),
]
_AllowChangesOption = Annotated[
    bool,
    typer.Option(
        "--allow-changes", help="Accept a dump of a changing tree. It may have half of a transaction."
    ),
]
_OPTIONS: Final[tuple[tuple[str, Any, Any], ...]] = (
    ("zookeeper", ZooKeeperOption, None),
    ("output", OutputOption, OutputFormat.TABLE),
    ("timeout", ConnectTimeoutOption, None),
    ("command_config", CommandConfigOption, None),
)


@attrs.frozen
class StoredTree:
    """A znode tree loaded from files, with the read methods of a ZooKeeper client. ACLs are not enforced."""

    tree: ZnodeTree

    async def get(self, path: str) -> Znode:
        return self.tree.get(path)

    async def children(self, path: str) -> list[str]:
        return self.tree.children(path)

    async def get_many(self, paths: Sequence[str]) -> list[Znode | None]:
        return [self.tree.get(path) for path in paths]


@attrs.frozen
class Reading:
    """The source that a command reads znodes from, a running ensemble or its files, and the printer."""

    zookeeper: KazooZooKeeper | StoredTree
    printer: Printer


def ensemble_settings(
    hosts: str | None, command_config: pathlib.Path | None, timeout_s: float | None
) -> ConnectSettings:
    """Returns the connection settings for the options --zookeeper, --command-config and --timeout."""
    if not hosts:
        raise WrongUsage(
            "No ZooKeeper ensemble is given.", remedy="add --zookeeper HOST:PORT or set QUORATE_ZOOKEEPER"
        )
    check_hosts(hosts)
    return load_zookeeper_settings(hosts, command_config, timeout_s, warn=warn)


def reading_command[**P](function: Callable[Concatenate[Reading, P], Awaitable[None]]) -> Callable[..., None]:
    """Makes a command of an async function that reads znodes from an ensemble or from --directory.

    --directory takes precedence, since QUORATE_ZOOKEEPER may be set in every shell.
    """

    def run(printer: Printer, common: dict[str, Any], values: dict[str, Any]) -> None:
        async def read(zookeeper: KazooZooKeeper | StoredTree) -> None:
            await function(Reading(zookeeper, printer), **values)  # type: ignore[call-arg]  # as in cluster_command

        async def read_connected() -> None:
            settings = ensemble_settings(common["zookeeper"], common["command_config"], common["timeout"])
            async with connected(settings) as zookeeper:
                await read(zookeeper)

        if common["directory"] is None:
            trio.run(read_connected)
        else:
            trio.run(read, _stored_tree(printer, common["directory"]))

    return make_command(function, (("directory", _DirectoryOption, None), *_OPTIONS), run)


def _stored_tree(printer: Printer, path: pathlib.Path) -> StoredTree:
    if not exists(path / META_PROPERTIES) and (logs := traced_directory(RealFiles(), path)):
        announce(f"note: the member of {path} has its log in {logs}")
        path = logs
    with printer.progress("Reading the log"):
        tree = read_state(path, printer.warn).tree
    note_running(path)
    return StoredTree(tree)


@reading_command
async def dump(
    session: Reading,
    file: FileArgument,
    skip_unreadable: Annotated[
        bool, typer.Option("--skip-unreadable", help="Leave out the znodes that this client may not read.")
    ] = False,
    acls: Annotated[
        bool,
        typer.Option("--acls/--no-acls", help="Read ACLs from the server, with one request per znode."),
    ] = True,
    allow_changes: _AllowChangesOption = False,
) -> None:
    """Dumps the whole tree to a file: paths, data, stats, ACLs.

    No request reads a tree atomically, so it is read until two reads are equal. If clients keep writing, the command
    fails. With --directory it is always a consistent snapshot.
    A dump is not a backup: see `quorate snapshot save`.
    """
    with session.printer.progress("Reading the tree") as progress:
        source = session.zookeeper
        contents = (
            dump_of(source.tree)
            if isinstance(source, StoredTree)
            else await read_dump(source, with_acls=acls, progress=progress)
        )
    if contents.unreadable and not (skip_unreadable and contents.tree):
        raise Refused(
            f"This client may not read {summarize_paths(contents.unreadable, 'znode')}.",
            why="ZooKeeper responded NO_AUTH",
            remedy="set credentials (quorate.zookeeper.digest or .sasl) in the file of --command-config"
            + (", or add --skip-unreadable" if contents.tree else ""),
        )
    if not contents.tree:
        raise Refused("The chroot does not exist.", remedy="check the path after the hosts in --zookeeper")
    if contents.changed and not allow_changes:
        raise _inconsistent(contents, "stop the writers, or read a Quorate member's files with --directory")
    _write(file, contents)
    count, size = len(contents.tree), sum(znode.stat.data_length for znode in contents.tree.values())
    _report(
        session.printer,
        {"file": str(file), "znodes": count, "data_bytes": size, "consistent": not contents.changed},
        f"{plural(count, 'znode')} with {plural(size, 'byte')} of data written to {file}",
        dump_losses(contents),
    )


def _inconsistent(contents: Dump, remedy: str) -> Refused:
    return Refused(
        "The dump is not a consistent snapshot.",
        why=f"{summarize_paths(contents.changed, 'znode')} changed while the tree was read",
        remedy=f"{remedy}; or accept that with --allow-changes",
    )


@offline_command
def load(
    printer: Printer,
    file: FileArgument,
    ephemeral: Annotated[
        Ephemerals,
        typer.Option("--ephemeral", help="Create ephemeral znodes as persistent ones, or skip them."),
    ] = Ephemerals.SKIP,
    versions: Annotated[
        bool,
        typer.Option(
            "--versions/--no-versions", help="Restore data versions by repeated writes. Kafka relies on them."
        ),
    ] = True,
    acls: _RestoreAclsOption = True,
    max_steps: _CounterStepsOption = None,
    allow_changes: _AllowChangesOption = False,
    zookeeper: ZooKeeperOption = None,
    timeout: ConnectTimeoutOption = None,
    command_config: CommandConfigOption = None,
) -> None:
    """Loads a dump into an empty ensemble or chroot.

    Keeps paths, data, ACLs, data versions and sequence counters, and warns about what is lost. Creates the chroot if it
    is missing. Applies `zookeeper.set.acl` of --command-config to the znodes that get no ACL from the dump.
    """
    settings = ensemble_settings(zookeeper, command_config, timeout)
    contents = read_dump_file(file)
    paths = loaded_paths(contents.tree, ephemeral)
    counters, behind = counter_steps(contents.tree, paths, COUNTER_STEPS if max_steps is None else max_steps)
    if contents.changed and not allow_changes:
        raise _inconsistent(contents, "dump again")
    if behind and max_steps is None:
        raise Refused(
            f"The load would lower the sequence counters of {summarize_paths(behind, 'znode')}.",
            remedy=f"add --counter-steps {sum(counters.values()) + sum(behind.values())}, or less to accept that",
        )
    protected = _acls_to_restore(contents, (ROOT, *paths), file) if acls else {}

    async def run() -> int:
        async with _protected_target(settings, protected) as target:
            with printer.progress("Loading", total=len(contents.tree)) as progress:
                return await load_tree(
                    target,
                    contents.tree,
                    ephemerals=ephemeral,
                    versions=versions,
                    counters=counters,
                    progress=progress,
                )

    created = trio.run(run)
    _report(
        printer,
        {"file": str(file), "znodes": created},
        f"{plural(created, 'znode')} created from {file}",
        load_losses(contents, ephemeral, behind, versions=versions, acls=acls),
    )


@contextlib.asynccontextmanager
async def _protected_target(
    settings: ConnectSettings, acls: Mapping[str, tuple[Acl, ...]]
) -> AsyncIterator[KazooZooKeeper]:
    """Connects to an empty target for a load, and sets the ACLs in `acls` when the block ends.

    The znodes cannot be created with those ACLs, which may lock this client out. Until the end, only this client has
    access to them. If it has no credentials, it authenticates with a random digest for that purpose.
    """
    usual_rule = settings.acl or KafkaAcls()
    closed: set[str] = set()

    def rule(path: str, parent_acl: tuple[Acl, ...]) -> tuple[Acl, ...]:
        if path in closed:
            return (CREATOR,)
        return usual_rule(path, OPEN if parent_of(path) in closed else parent_acl)

    if acls and not authenticates(settings) and usual_rule != KafkaAcls(set_acl=True):
        settings = attrs.evolve(settings, digest=f"quorate-load:{secrets.token_hex()}")
    async with connected(attrs.evolve(settings, acl=rule)) as zookeeper:
        await zookeeper.ensure_chroot()
        await _check_is_empty(zookeeper)
        await _check_schemes(zookeeper, acls)
        closed.update(acls)
        await zookeeper.set_acls({ROOT: (CREATOR,)} if ROOT in acls else {})
        # Set the ACLs after a failure too. Otherwise nobody could delete znodes that belong to the random digest.
        try:
            yield zookeeper
        finally:
            await zookeeper.set_acls(acls)


async def _check_is_empty(zookeeper: KazooZooKeeper) -> None:
    existing = set(await zookeeper.children(ROOT)) - {"zookeeper"}
    if existing:
        raise Refused(
            f"The target is not empty: {', '.join(sorted(existing)[:5])}.",
            why="a dump can only be loaded into an empty ensemble or chroot",
            remedy="start another server, or name an empty chroot",
        )


def _acls_to_restore(
    contents: Dump, paths: Collection[str], file: pathlib.Path
) -> dict[str, tuple[Acl, ...]]:
    masked = set(masked_acls(contents)).intersection(paths)
    if contents.acls is None or masked:
        raise Refused(
            "The dump lacks ACLs.",
            where=str(file),
            why=f"the server hid the digest ids of {summarize_paths(masked, 'znode')}"
            if masked
            else "it was written with --no-acls, or by an earlier release",
            remedy=f"dump again, as a client with the permission ADMIN or with --directory; {_WITHOUT_ACLS}",
        )
    return {path: contents.acls[path] for path in paths if path in contents.acls}


async def _check_schemes(zookeeper: KazooZooKeeper, acls: Mapping[str, tuple[Acl, ...]]) -> None:
    """Raises `Refused` if the target rejects one of the ACL schemes of the dump.

    It tries each scheme in a transaction that creates one znode twice, and so always fails without changing anything.
    """
    samples = {entry.scheme: (entry, path) for path, acl in acls.items() for entry in acl}
    for entry, path in samples.values():
        try:
            await zookeeper.multi([Create("/0", acl=(entry,))] * 2)
        except ZooKeeperError as error:
            if error.code is ErrorCode.INVALID_ACL:
                raise Refused(
                    "The target rejects an ACL of the dump, so nothing was loaded.",
                    where=path,
                    remedy=f"set up the scheme {printable(entry.scheme)} in the target's zoo.cfg; {_WITHOUT_ACLS}",
                ) from None
            if error.code is not ErrorCode.NODE_EXISTS:
                raise


def _report(printer: Printer, document: dict[str, Any], text: str, losses: list[Loss]) -> None:
    printer.show(document | {"losses": [attrs.asdict(loss) for loss in losses]}, text)
    printer.warn([*(loss.text for loss in losses), BACKUP])


@reading_command
async def ls(session: Reading, path: PathArgument = ROOT) -> None:
    """Lists the children of a znode, with their stats."""
    names = sorted(await session.zookeeper.children(path))
    znodes = await session.zookeeper.get_many([child_of(path, name) for name in names])
    rows = [(name, znode) for name, znode in zip(names, znodes, strict=True) if znode is not None]
    session.printer.show(
        {"path": path, "children": [{"name": name, "stat": _stat(znode.stat)} for name, znode in rows]},
        Table(
            ("NAME", "BYTES", "VERSION", "CHILDREN", "OWNER", "MZXID"),
            [
                (
                    printable(name),
                    None if znode.data is None else len(znode.data),
                    znode.stat.version,
                    znode.stat.num_children,
                    f"{znode.stat.ephemeral_owner:#x}" if znode.stat.ephemeral_owner else None,
                    f"{znode.stat.mzxid:#x}",
                )
                for name, znode in rows
            ],
        ),
    )


@reading_command
async def get(session: Reading, path: PathArgument) -> None:
    """Prints a znode's data and stat."""
    znode = await session.zookeeper.get(path)
    text = _text(znode.data)
    document = {
        "path": path,
        "data": text,
        "data_b64": None if znode.data is None else base64.b64encode(znode.data).decode(),
        "stat": _stat(znode.stat),
    }
    shown = (
        text if text is not None else "(null)" if znode.data is None else f"(base64) {document['data_b64']}"
    )
    lines = [f"{key:15} {_shown(key, value)}" for key, value in _stat(znode.stat).items()]
    session.printer.show(document, Lines(shown), "", *lines)


def _stat(stat: Stat) -> dict[str, int]:
    return {key: getattr(stat, name) for key, name in STAT_KEYS.items()}


def _shown(key: str, value: int) -> str:
    return f"{value:#x}" if key.endswith("zxid") or key == "ephemeralOwner" else str(value)


def _text(data: bytes | None) -> str | None:
    """Decodes a znode's data, or returns None if it is not printable text."""
    if data is None:
        return None
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return None
    return text if all(character.isprintable() or character in "\n\t" for character in text) else None


def _write(file: pathlib.Path, contents: Dump) -> None:
    """Writes the dump under a temporary name and renames it, so that the file is always complete."""
    data = "".join(line + "\n" for line in dump_lines(contents)).encode()
    data = gzip.compress(data, mtime=0) if file.suffix == ".gz" else data
    if exists(file) and not is_file(file):
        file.write_bytes(data)  # a pipe or a device stays what it is
    else:
        replace_file(RealFiles(), file.resolve(), data)
