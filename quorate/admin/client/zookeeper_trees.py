"""Loads Kafka's znodes from a dump file or a running ZooKeeper, and notes those that changed during the read. It
also reads the password encoder secrets from a broker's configuration (shell).
"""

import gzip
import io
import os
import pathlib
import time
import zlib
from collections.abc import Iterator
from typing import Final

import attrs

from quorate.admin.text.wording import plural
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.java_values import BLANKS
from quorate.metadata.findings import Category
from quorate.metadata.reporting import Reporter, Warn
from quorate.server.config import providers as config_providers
from quorate.server.config.files import read
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings, ZooKeeper
from quorate.zookeeper.live_tree import ROOTS, differences, read_tree
from quorate.zookeeper.tree_dump import Dump, load_lines
from quorate.zookeeper.znodes import Tree, shortened

_MAX_DUMP_LINE_BYTES: Final = 64 * 2**20
_MAX_DUMP_BLANK_BYTES: Final = 2**20
_SECRETS: Final = ("password.encoder.secret", "password.encoder.old.secret")


@attrs.frozen(kw_only=True)
class LoadedTree:
    """A tree of Kafka's znodes, with where and how it was read."""

    tree: Tree
    source: str
    seconds: float | None
    """The duration of one read of the ensemble, or None if the tree came from a file."""
    secrets: tuple[str, ...] = attrs.field(repr=False)
    changed_znodes: tuple[str, ...]
    """Znodes that changed while it was read."""


def load_dumped_tree(dump: pathlib.Path, secrets: tuple[str, ...]) -> LoadedTree:
    """Reads Kafka's znodes from a file of `quorate zookeeper dump`.

    Raises:
        Refused: the file is no dump, or lacks some of Kafka's znodes.
    """
    contents = read_dump_file(dump)
    missing = _kafka_paths(contents.unreadable)
    if missing:
        raise Refused(
            "The dump lacks some of Kafka's znodes.",
            where=str(dump),
            why=f"its client could not read {plural(len(missing), 'znode')}, first {shortened(missing[0])!r}",
            remedy="dump again, with the brokers' credentials in --command-config",
        )
    return LoadedTree(
        tree=contents.tree,
        source=str(dump),
        seconds=None,
        secrets=secrets,
        changed_znodes=_kafka_paths(contents.changed),
    )


async def load_live_tree(
    settings: ConnectSettings, secrets: tuple[str, ...], reporter: Reporter
) -> LoadedTree:
    """Reads Kafka's znodes from an ensemble. It reads twice, to learn which of them changed meanwhile."""
    async with connected(settings) as session:
        started = time.perf_counter()
        live = await read_with_progress(reporter, session)
        seconds = time.perf_counter() - started
        with reporter.progress("Reading it again"):
            changed_znodes = differences(live, await read_tree(session))
    return LoadedTree(
        tree=live, source=settings.hosts, seconds=seconds, secrets=secrets, changed_znodes=changed_znodes
    )


async def read_with_progress(reporter: Reporter, session: ZooKeeper) -> Tree:
    """Reads all of Kafka's znodes once."""
    with reporter.progress("Reading ZooKeeper") as report:
        counts: dict[Category, int] = {}

        def progress(category: Category, done: int, total: int) -> None:
            counts[category] = done
            report(sum(counts.values()))

        return await read_tree(session, progress=progress)


def _kafka_paths(paths: tuple[str, ...]) -> tuple[str, ...]:
    prefixes = tuple(f"{root}/" for root in ROOTS)
    return tuple(path for path in paths if f"{path}/".startswith(prefixes))


def read_dump_file(path: pathlib.Path) -> Dump:
    """Reads a dump, which may be gzipped. Raises `Refused`, naming the line, if the file is not a dump."""
    with gzip.open(path) if path.suffix == ".gz" else path.open("rb") as file:
        return load_lines(_dump_lines(path, file))


def _dump_lines(path: pathlib.Path, file: io.BufferedIOBase) -> Iterator[str]:
    """Reads one line at a time, so that another kind of file is refused at its start, however large it is."""
    blank_bytes = 0
    try:
        while line := file.readline(_MAX_DUMP_LINE_BYTES + 1):
            text = line.decode().removeprefix("\ufeff")
            blank_bytes += 0 if text.strip() else len(line)
            if len(line) > _MAX_DUMP_LINE_BYTES or blank_bytes > _MAX_DUMP_BLANK_BYTES:
                raise ValueError("a line is longer than 64 MiB, or it has more than 1 MiB of blank lines")
            yield text
    except (OSError, EOFError, zlib.error, ValueError) as error:
        raise Refused("The file is not a ZooKeeper dump.", where=str(path), why=str(error)) from None


def changed_tree_notes(loaded: LoadedTree) -> list[str]:
    """The note about a tree that changed while it was read."""
    if not loaded.changed_znodes:
        return []
    changed = plural(len(loaded.changed_znodes), "znode")
    return [
        f"{changed} changed while it was read, first {loaded.changed_znodes[0]}: the result may be inconsistent."
    ]


def encoder_secrets(path: pathlib.Path | None, warn: Warn, *, as_kafka: bool = False) -> tuple[str, ...]:
    """The secrets in a configuration file that decrypt the brokers' passwords, the current one first.

    Kafka brokers read a secret outside ASCII differently, so their reading follows. With `as_kafka`, it comes first.
    """
    if path is None:
        return ()
    raw = config_providers.resolved(read(path), os.environ)
    texts = {key: raw.texts[key] for key in _SECRETS if key in raw.texts}
    warn(str(problem) for problem in config_providers.value_warnings(raw) if problem.key in texts)
    in_quorate = [text.value.strip() for text in texts.values()]
    in_kafka = [(text.in_java or text.value).strip(BLANKS) for text in texts.values()]
    return tuple(dict.fromkeys(in_kafka + in_quorate if as_kafka else in_quorate + in_kafka))
