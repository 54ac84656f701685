"""Reading a live tree: which znodes are read, concurrent changes, and resolving writes."""

import random
from collections.abc import Mapping

import pytest

from quorate.metadata.findings import Category
from quorate.metadata.image.image import MetadataImage
from quorate.zookeeper.kafka_znodes.categories import category_of
from quorate.zookeeper.kafka_znodes.reconcile import reconcile
from quorate.zookeeper.kafka_znodes.writer import writes
from quorate.zookeeper.kafka_znodes.writes import Notify, Put, Remove, Step, Write
from quorate.zookeeper.live_tree import differences, read_tree
from quorate.zookeeper.znodes import Delete, Znode, ZooKeeperError
from tests.zookeeper.faulty import Call, Fault, FaultyServer
from tests.zookeeper.kafka_znodes.applying import applied_writes, is_done, new_cluster
from tests.zookeeper.kafka_znodes.images import OPTIONS, image_of, real_image
from tests.zookeeper.kafka_znodes.trees import REAL, Content, healthy_and, real

CONFIG = '{"version":1,"config":{}}'


def _server(tree: Mapping[str, Znode]) -> FaultyServer:
    return FaultyServer(dict(tree), shuffle=random.Random(1))


@pytest.mark.parametrize("name", [name for name in REAL if name != "large"])
async def test_read_tree_equals_the_dump(name: str) -> None:
    found = await read_tree(_server(real(name)).connect())

    kafkas = {path: node for path, node in real(name).items() if not path.startswith("/zookeeper")}
    assert found == kafkas
    assert list(found) == sorted(found)


async def test_read_tree_skips_foreign_znodes_and_consumer_offsets() -> None:
    server = _server(healthy_and({"/consumers/g/offsets/t/0": "7", "/somebody/else": "x"}))

    without = await read_tree(server.connect())

    assert "/consumers" in without
    assert not any(path.startswith(("/consumers/", "/somebody")) for path in without)


async def test_progress_is_reported_by_category() -> None:
    told: dict[Category, list[tuple[int, int]]] = {}

    def progress(category: Category, done: int, total: int) -> None:
        told.setdefault(category, []).append((done, total))

    server = _server(healthy_and({f"/config/topics/t{i}": None for i in range(2500)}))
    await read_tree(server.connect(), progress=progress)

    assert told[Category.TOPIC_CONFIGS][-1] == (2502, 2502)
    assert len(told[Category.TOPIC_CONFIGS]) > 3
    assert all(done <= total for steps in told.values() for done, total in steps)
    assert Category.PARTITIONS in told
    assert Category.BROKERS in told


async def test_read_tree_omits_znodes_deleted_meanwhile() -> None:
    server = _server(healthy_and({}))
    janitor = server.connect()
    session = server.connect()

    def vanish(call: Call) -> Fault | None:
        if call.paths == ("/config/topics/orders",) and call.session == session.session_id:
            server.fault = lambda call: None
            server.write(janitor.session_id, Delete("/config/topics/orders"))
        return None

    server.fault = vanish
    found = await read_tree(session)

    assert "/config/topics" in found
    assert "/config/topics/orders" not in found


async def test_a_read_that_fails_is_not_retried() -> None:
    server = _server(healthy_and({}))
    server.fault = lambda call: Fault.LOSS_BEFORE if "/brokers/topics/orders" in call.paths else None

    with pytest.raises(ZooKeeperError) as caught:
        await read_tree(server.connect())

    assert caught.value.outcome_unknown


async def test_differences_lists_the_paths_written_between_two_reads() -> None:
    server = _server(healthy_and({"/config/users/a": None, "/admin/delete_topics/x": None}))
    session, other = server.connect(), server.connect()
    first = await read_tree(session)

    await other.set("/config/topics/orders", CONFIG.encode())
    await other.create("/config/topics/x", CONFIG.encode())
    await other.delete("/config/users/a")
    await other.delete("/controller")
    await other.create("/controller", b"{}")
    await other.create("/config/clients", None)
    await other.delete("/config/clients")

    assert differences(first, await read_tree(session)) == (
        "/config/topics/orders",
        "/config/topics/x",
        "/config/users/a",
        "/controller",
        "/config",
    )


async def test_unchanged_tree_has_no_differences() -> None:
    session = _server(real("rich")).connect()

    assert differences(await read_tree(session), await read_tree(session)) == ()
    assert differences(real("rich"), real("rich")) == ()


def _write(*steps: Step) -> Write:
    return Write(category=Category.TOPICS, steps=steps, ops=())


async def test_resolved_write_deletes_descendants_and_creates_parents() -> None:
    more: Content = {"/brokers/topics/orders/partitions/9/odd/deep": None, "/config/topics/other": None}
    session = _server(healthy_and(more)).connect()
    write = _write(
        Remove("/brokers/topics/orders"),
        Remove("/brokers/topics/nobody"),
        Put("/config/users/a/clients/b", b"x"),
        Notify("/config/changes/config_change_", b""),
    )

    found = await read_tree(session)

    assert [op.path for op in write.resolved(found).ops] == [
        "/brokers/topics/orders/partitions/9/odd/deep",
        "/brokers/topics/orders/partitions/0/state",
        "/brokers/topics/orders/partitions/9/odd",
        "/brokers/topics/orders/partitions/0",
        "/brokers/topics/orders/partitions/9",
        "/brokers/topics/orders/partitions",
        "/brokers/topics/orders",
        "/config/users",
        "/config/users/a",
        "/config/users/a/clients",
        "/config/users/a/clients/b",
        "/config/changes",
        "/config/changes/config_change_",
    ]
    await session.multi(write.resolved(found).ops)
    assert is_done(write, await read_tree(session))


# ---- the writer on the real tree of ZooKeeper


@pytest.mark.parametrize("name", ["small", "rich"])
async def test_writes_give_the_same_tree_on_the_server_as_on_the_model(name: str) -> None:
    """The writer's tests use a model of ZooKeeper; this compares the model with the server."""
    session = _server(new_cluster()).connect()
    by_rules = applied_writes(new_cluster(), writes(MetadataImage.EMPTY, real_image(name), OPTIONS))

    for write in writes(MetadataImage.EMPTY, real_image(name), OPTIONS):
        await session.multi(write.ops)

    found = await read_tree(session)
    without_secrets = [path for path in by_rules if not path.startswith("/config/brokers/")]
    assert {p: found[p].data for p in without_secrets} == {p: by_rules[p].data for p in without_secrets}
    assert found.keys() == by_rules.keys()
    for write in reconcile(found, MetadataImage.EMPTY, OPTIONS):
        await session.multi(write.ops)
    assert image_of(await read_tree(session)).same_metadata(MetadataImage.EMPTY)


async def test_write_with_an_unknown_outcome_can_be_resolved_and_repeated() -> None:
    """A read after the fault shows whether the write was applied."""
    for fault in (Fault.LOSS_BEFORE, Fault.LOSS_AFTER):
        server = _server(new_cluster())
        session = server.connect()
        for write in writes(MetadataImage.EMPTY, real_image("small"), OPTIONS):
            server.fault = lambda call, fault=fault: fault if call.name == "multi" else None  # type: ignore[misc]
            with pytest.raises(ZooKeeperError):
                await session.multi(write.ops)
            server.fault = lambda call: None
            known = await read_tree(session)
            assert is_done(write, known) == (fault is Fault.LOSS_AFTER)
            await session.multi(write.resolved(known).ops)
            assert is_done(write, await read_tree(session))
        assert list(reconcile(await read_tree(session), real_image("small"), OPTIONS)) == []


@pytest.mark.parametrize(
    ("path", "category"),
    [
        ("/brokers/topics/t", Category.TOPICS),
        ("/brokers/topics/t/partitions/0/state", Category.PARTITIONS),
        ("/config/users/u/clients/c", Category.QUOTAS),
        ("/kafka-acl-extended/prefixed/Topic/x", Category.ACLS),
        ("/kafka-acl-changes", Category.CLUSTER),
        ("/controller", Category.CLUSTER),
    ],
)
def test_path_maps_to_its_category(path: str, category: Category) -> None:
    assert category_of(path) is category
