"""Kafka's znodes for read-only commands: from a dump, or from a running ensemble (shell).

--dump FILE | --zookeeper HOST:PORT,…/CHROOT      and --zookeeper-config FILE for logins and secrets

@tree_command
def plan(given: LoadedTree, ...) -> None:
"""

import gzip
import os
import pathlib
import time
import zlib
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Concatenate, Final, ParamSpec

import attrs
import trio
import typer

from quorate.admin.cli.make_command import make_command
from quorate.admin.cli.options import OutputOption, TimeoutOption
from quorate.admin.cli.output import Form, Printer, warn
from quorate.admin.cli.zookeeper_option import ZooKeeperOption, check_hosts
from quorate.admin.client.zookeeper_settings import load_zookeeper_settings
from quorate.admin.errors import Refused, WrongUsage
from quorate.admin.text.wording import plural
from quorate.metadata.server.config import providers as config_providers
from quorate.metadata.server.config.files import read
from quorate.metadata.zookeeper.client import connected
from quorate.metadata.zookeeper.interface import ZooKeeper
from quorate.metadata.zookeeper.kafka_znodes.issues import Category
from quorate.metadata.zookeeper.live_tree import ROOTS, differences, read_tree
from quorate.metadata.zookeeper.tree_dump import Dump, load_lines
from quorate.metadata.zookeeper.znodes import Tree, shortened

P = ParamSpec("P")

DumpOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--dump",
        metavar="FILE",
        help="A file written by `quorate zookeeper dump`, plain or compressed (.gz).",
    ),
]
ZooKeeperConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--zookeeper-config",
        metavar="FILE",
        help="File with Kafka's zookeeper.* keys and password.encoder.secret, such as a broker's configuration.",
    ),
]
TREE_OPTIONS: Final[tuple[tuple[str, Any, Any], ...]] = (
    ("dump", DumpOption, None),
    ("zookeeper", ZooKeeperOption, None),
    ("zookeeper_config", ZooKeeperConfigOption, None),
)
_ALONE: Final[tuple[tuple[str, Any, Any], ...]] = (
    *TREE_OPTIONS,
    ("output", OutputOption, Form.TABLE),
    ("timeout", TimeoutOption, None),
)
_SECRETS: Final = ("password.encoder.secret", "password.encoder.old.secret")


@attrs.frozen(kw_only=True)
class LoadedTree:
    """A tree, its source, and the printer."""

    printer: Printer

    tree: Tree
    source: str
    seconds: float | None
    """How long one read took; None: it came from a file."""
    secrets: tuple[str, ...] = attrs.field(repr=False)
    changed_znodes: tuple[str, ...]
    """Znodes that changed while it was read."""


def tree_command(function: Callable[Concatenate[LoadedTree, P], None]) -> Callable[..., None]:
    """Makes a command of a function that only reads a tree."""

    def run(printer: Printer, common: dict[str, Any], own: dict[str, Any]) -> None:
        given = trio.run(load_tree_from_options, printer, common)
        function(given, **own)  # type: ignore[call-arg]  # as in cluster_command

    return make_command(function, _ALONE, run)


async def load_tree_from_options(printer: Printer, common: Mapping[str, Any]) -> LoadedTree:
    """Reads the tree that the options name. --dump takes precedence, since QUORATE_ZOOKEEPER may be set in every shell.

    Raises:
        WrongUsage: no tree was given.
        Refused: there is no tree of Kafka.
        InvalidSettings: the settings file is invalid.
    """
    dump, zookeeper, zookeeper_config = common["dump"], common["zookeeper"], common["zookeeper_config"]
    secrets = encoder_secrets(zookeeper_config)
    if dump is not None:
        found = read_dump_file(dump)
        if missing := _of_kafka(found.unreadable):
            raise Refused(
                "The dump lacks some of Kafka's znodes.",
                where=str(dump),
                why=f"its client could not read {plural(len(missing), 'znode')}, first {shortened(missing[0])!r}",
                remedy="dump again, with the brokers' login in --command-config",
            )
        return LoadedTree(
            printer=printer,
            tree=found.tree,
            source=str(dump),
            seconds=None,
            secrets=secrets,
            changed_znodes=_of_kafka(found.changed),
        )
    if not zookeeper:
        raise WrongUsage(
            "No ZooKeeper tree given.",
            remedy="add --zookeeper HOST:PORT, or --dump FILE of an earlier `quorate zookeeper dump`",
        )
    check_hosts(zookeeper)
    settings = load_zookeeper_settings(zookeeper, zookeeper_config, common["timeout"])
    async with connected(settings) as session:
        started = time.perf_counter()
        live = await read_with_progress(printer, session)
        seconds = time.perf_counter() - started
        with printer.progress("Reading it again"):
            changed_znodes = differences(live, await read_tree(session))
    return LoadedTree(
        printer=printer,
        tree=live,
        source=zookeeper,
        seconds=seconds,
        secrets=secrets,
        changed_znodes=changed_znodes,
    )


async def read_with_progress(printer: Printer, session: ZooKeeper) -> Tree:
    """Reads all of Kafka's znodes once."""
    with printer.progress("Reading ZooKeeper") as report:
        so_far: dict[Category, int] = {}

        def progress(category: Category, done: int, total: int) -> None:
            so_far[category] = done
            report(sum(so_far.values()))

        return await read_tree(session, progress=progress)


def _of_kafka(paths: tuple[str, ...]) -> tuple[str, ...]:
    below = tuple(f"{root}/" for root in ROOTS)
    return tuple(path for path in paths if f"{path}/".startswith(below))


def read_dump_file(path: pathlib.Path) -> Dump:
    """
    Raises:
        Refused: it is not a dump; the error names the line.
    """
    data = path.read_bytes()
    try:
        text = (gzip.decompress(data) if path.suffix == ".gz" else data).decode()
    except (OSError, EOFError, zlib.error, UnicodeDecodeError) as error:
        raise Refused("The file is not a ZooKeeper dump.", where=str(path), why=str(error)) from None
    return load_lines(text.split("\n"))  # `splitlines` would also split a path at U+2028


def changed_tree_notes(found: LoadedTree) -> list[str]:
    """The note about a tree that changed while it was read."""
    if not found.changed_znodes:
        return []
    changed = plural(len(found.changed_znodes), "znode")
    return [
        f"{changed} changed while it was read, first {found.changed_znodes[0]}: the result may be inconsistent."
    ]


def encoder_secrets(path: pathlib.Path | None) -> tuple[str, ...]:
    """The secrets in a configuration file that decrypt the brokers' passwords, the current one first."""
    if path is None:
        return ()
    raw = config_providers.resolved(read(path), os.environ)
    warn(one for one in config_providers.unresolved(raw) if one.key in _SECRETS)
    return tuple(raw.texts[key].value.strip() for key in _SECRETS if key in raw.texts)
