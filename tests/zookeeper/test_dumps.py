"""Dumps of a tree that changes, their lines, and the sequence counters of a load."""

import gzip
import json
import pathlib
from collections.abc import Sequence

import attrs
import pytest
import trio

from quorate.admin.client.zookeeper_trees import read_dump_file
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.cli.terminal.tree_command import load_tree_from_options
from quorate.metadata.command_errors import Refused
from quorate.zookeeper.acls import OPEN, READ_ONLY, Acl
from quorate.zookeeper.embedded import EmbeddedServer, EmbeddedZooKeeper
from quorate.zookeeper.tree_dump import Dump, DumpUnreadable, dump_lines, load_lines
from quorate.zookeeper.tree_loading import (
    Ephemerals,
    counter_steps,
    load_tree,
    loaded_paths,
    read_dump,
)
from quorate.zookeeper.znodes import Stat, Znode


class Busy(EmbeddedZooKeeper):
    """A client adds to /queue between the read of that znode and of its children. One child is soon deleted."""

    writes = 0

    async def children_many(self, paths: Sequence[str]) -> list[list[str] | None]:
        if "/queue" in paths and self.writes:
            self.writes -= 1
            await self.create("/queue/n-", sequential=True)
            await self.create("/queue/brief")
        return await super().children_many(paths)

    async def acls_many(self, paths: Sequence[str]) -> list[tuple[Acl, ...] | None]:
        if "/queue/brief" in paths:
            await self.delete("/queue/brief")
        return [None if path == "/queue/brief" else READ_ONLY if path == "/queue" else OPEN for path in paths]


def znode(path: str, *, creates: int = 0, children: int = 0) -> Znode:
    return Znode(path, b"", Stat(1, 1, 1, 1, 0, 2 * creates - children, 0, 0, 0, children, 1))


def dump_with(*znodes: Znode) -> Dump:
    return Dump({one.path: one for one in znodes})


@pytest.mark.parametrize(("writes", "is_consistent"), [(2, True), (1000, False)])
async def test_a_queue_that_was_dumped_under_writes_goes_on(writes: int, is_consistent: bool) -> None:
    source, target = Busy(EmbeddedServer(), 18_000), EmbeddedServer().connect()
    await source.create("/queue")
    await source.create("/queue/n-", sequential=True)
    source.writes = writes

    dump = await read_dump(source)
    assert ("/queue" not in dump.changed) == is_consistent
    assert dump.acls == {"/queue": READ_ONLY}
    assert "/queue/brief" not in dump.tree
    counters, _ = counter_steps(dump.tree, loaded_paths(dump.tree, Ephemerals.SKIP), 1000)
    await load_tree(target, dump.tree, counters=counters)
    assert await target.create("/queue/n-", sequential=True) == await source.create(
        "/queue/n-", sequential=True
    )


async def test_a_dump_without_acls_does_not_claim_that_all_are_open() -> None:
    assert (await read_dump(Busy(EmbeddedServer(), 18_000), with_acls=False)).acls is None


def test_queues_get_the_steps_first() -> None:
    tree = dump_with(
        znode("/a", creates=3),
        znode("/q", creates=9, children=1),
        znode("/q/0000000008"),
        znode("/z", creates=2),
    ).tree
    assert counter_steps(tree, sorted(tree), 10) == ({"/q": 8, "/z": 2}, {"/a": 3})


def test_lines_keep_all_of_a_dump_for_any_reader_of_lines() -> None:
    path = "/a\u2028b"
    dump = Dump(dump_with(znode("/"), znode(path)).tree, {path: READ_ONLY}, {path: -1}, (path,), ("/c",))
    assert load_lines("\n".join(dump_lines(dump)).splitlines()) == dump


@pytest.mark.parametrize("more", [{"acl": [[1, 2, 3]]}, {"acl": 1}, {"lifetime": "1"}, {"dump": []}])
def test_invalid_keys_are_refused_with_their_line(more: dict[str, object]) -> None:
    (line,) = dump_lines(dump_with(znode("/")))
    with pytest.raises(DumpUnreadable, match="line 1"):
        load_lines([json.dumps(json.loads(line) | more)])


def test_a_migration_learns_what_a_dump_has_missed(tmp_path: pathlib.Path) -> None:
    options = {"dump": tmp_path / "dump", "zookeeper": None, "zookeeper_config": None}

    def changed(**missed: tuple[str, ...]) -> tuple[str, ...]:
        (tmp_path / "dump").write_text("\n".join(dump_lines(attrs.evolve(dump_with(znode("/")), **missed))))
        return trio.run(load_tree_from_options, Printer(OutputFormat.JSON), options).changed_znodes

    assert changed(changed=("/brokers/ids", "/brokers2"), unreadable=("/solr",)) == ("/brokers/ids",)
    with pytest.raises(Refused, match="lacks some of Kafka's znodes"):
        changed(unreadable=("/config/users",))


@pytest.mark.parametrize("version", [0, 1, 300])
@pytest.mark.parametrize("data", [None, b"data"])
async def test_a_load_sends_the_data_once_at_any_version(version: int, data: bytes | None) -> None:
    sent = []

    class Recording(Busy):
        async def multi(self, ops):
            sent.extend(op.data for op in ops)
            return await super().multi(ops)

    target = Recording(EmbeddedServer(), 18_000)
    await load_tree(target, {"/a": Znode("/a", data, Stat(1, 1, 1, 1, version, 0, 0, 0, 0, 0, 1))})

    loaded = (await read_dump(target, with_acls=False)).tree["/a"]
    assert (loaded.data, loaded.stat.version, sent.count(data)) == (data, version, 1)


@pytest.mark.parametrize(
    ("unit", "count"), [(b"x", 2**26 + 1), (b" " * 99 + b"\n", 11_000)], ids=["long", "blank"]
)
def test_a_small_archive_of_a_huge_text_is_refused(tmp_path, unit, count):
    path = tmp_path / "dump.gz"
    path.write_bytes(gzip.compress(unit * count, 1))
    with pytest.raises(Refused) as raised:
        read_dump_file(path)
    assert "longer than 64 MiB" in raised.value.why
