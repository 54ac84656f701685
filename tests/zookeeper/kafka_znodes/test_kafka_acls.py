"""ACLs of new znodes: Kafka's with `zookeeper.set.acl`, and never more open than the parent's."""

import pathlib

import attrs
import pytest

from quorate.ensemble.main import running_server
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings, ZooKeeper
from quorate.zookeeper.kafka_znodes.kafka_acls import KafkaAcls
from quorate.zookeeper.tree_loading import load_tree
from quorate.zookeeper.znodes import Create, ErrorCode, ZooKeeperError
from tests.zookeeper.kafka_znodes.trees import real

CREATOR = Acl(31, "auth", "")
EVERYBODY_READS = Acl(1, "world", "anyone")
BROKERS = Acl(31, "sasl", "kafka")


@pytest.mark.parametrize(
    ("path", "acl"),
    [
        ("/controller", (CREATOR, EVERYBODY_READS)),
        ("/migration", (CREATOR, EVERYBODY_READS)),
        ("/brokers/topics/t", (CREATOR, EVERYBODY_READS)),
        ("/config/topics/t", (CREATOR, EVERYBODY_READS)),
        ("/config/users", (CREATOR,)),
        ("/config/users/alice/clients/c", (CREATOR,)),
        ("/config/brokers/1", (CREATOR,)),
        ("/delegation_token/tokens/x", (CREATOR,)),
        ("/delegation_token/token_changes/x", (CREATOR, EVERYBODY_READS)),
        ("/consumers", OPEN),
    ],
)
def test_set_acl_gives_new_znodes_kafkas_acls(path: str, acl: tuple[Acl, ...]) -> None:
    assert KafkaAcls(set_acl=True)(path, OPEN) == acl


@pytest.mark.parametrize(
    ("path", "above", "acl"),
    [
        ("/config/users/u", OPEN, OPEN),
        ("/brokers/topics/t", (BROKERS, EVERYBODY_READS), (BROKERS, EVERYBODY_READS)),
        ("/config/users", (BROKERS, EVERYBODY_READS), (BROKERS,)),
        ("/config/users", (BROKERS, Acl(5, "world", "anyone")), (BROKERS, Acl(4, "world", "anyone"))),
        ("/config/users/u", (BROKERS,), (BROKERS,)),
        ("/brokers/topics/t", (Acl(31, "ip", "10.0.0.0/8"),), (Acl(31, "ip", "10.0.0.0/8"),)),
        ("/a/b", (Acl(31, "digest", "kafka:x"), EVERYBODY_READS), (CREATOR, EVERYBODY_READS)),
        ("/consumers", (BROKERS,), OPEN),
    ],
)
def test_without_set_acl_a_new_znode_is_no_more_open_than_its_parent(
    path: str, above: tuple[Acl, ...], acl: tuple[Acl, ...]
) -> None:
    assert KafkaAcls()(path, above) == acl


def test_child_of_a_private_znode_is_private() -> None:
    assert KafkaAcls(set_acl=True)("/kafka-acl/Topic", (BROKERS,)) == (CREATOR,)


async def _may_read(zookeeper: ZooKeeper, path: str) -> bool:
    try:
        await zookeeper.get(path)
    except ZooKeeperError as error:
        if error.code is not ErrorCode.NO_AUTH:
            raise
        return False
    return True


async def test_set_acl_hides_secrets_and_rejects_writes_of_other_clients(tmp_path: pathlib.Path) -> None:
    """Every kind of znode that Kafka has: strangers see no credentials, tokens, passwords, and change nothing."""
    async with running_server(tmp_path) as running:
        plain = ConnectSettings(hosts=f"127.0.0.1:{running.address.port}", acl=KafkaAcls())
        broker = attrs.evolve(plain, digest="kafka:secret", acl=KafkaAcls(set_acl=True))
        async with connected(broker) as ours, connected(plain) as stranger:
            await load_tree(ours, real("small"), versions=False)

            hidden = [path for path in real("small") if not await _may_read(stranger, path)]
            for path in ("/config/users/alice", "/controller_epoch", "/brokers/topics"):
                with pytest.raises(ZooKeeperError, match="NO_AUTH"):
                    await stranger.set(path, b"")
            await ours.multi(
                [Create("/brokers/topics/new", None), Create("/brokers/topics/new/partitions", None)]
            )
            with pytest.raises(ZooKeeperError, match="NO_AUTH"):
                await stranger.set("/brokers/topics/new/partitions", b"")
            await stranger.create("/consumers/old-group")

    secret = ("/config/users", "/config/brokers", "/delegation_token/tokens")
    assert sorted(hidden) == sorted(path for path in real("small") if path.startswith(secret))
    assert len(hidden) > 5


async def test_client_without_set_acl_keeps_protected_subtrees_protected(tmp_path: pathlib.Path) -> None:
    async with running_server(tmp_path) as running:
        plain = ConnectSettings(hosts=f"127.0.0.1:{running.address.port}", acl=KafkaAcls())
        login = attrs.evolve(plain, digest="kafka:secret")
        protecting = attrs.evolve(login, acl=KafkaAcls(set_acl=True))
        async with (
            connected(protecting) as broker,
            connected(login) as controller,
            connected(plain) as stranger,
        ):
            await broker.multi([Create("/config", None), Create("/config/users", None)])
            await controller.create("/config/users/bob", b"secret")
            await controller.create("/config/topics")
            await controller.create("/free")

            assert not await _may_read(stranger, "/config/users/bob")
            assert await _may_read(stranger, "/config/topics")
            with pytest.raises(ZooKeeperError, match="NO_AUTH"):
                await stranger.set("/config/topics", b"")
            await stranger.set("/free", b"")
            assert (await broker.get("/config/users/bob")).data == b"secret"
