"""SCRAM credentials and tokens at a broker in ZooKeeper mode."""

import json

import pytest
import trio
from trio.testing import MockClock

from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from quorate.zookeeper_mode.registration import ensure_path, ensure_paths
from quorate.zookeeper_mode.users import UserFollower, needs_users
from tests.zookeeper.faulty import FaultyServer, FaultyZooKeeper
from tests.zookeeper_mode.cluster import run_until

SCRAM = "salt=bXNhbHQ=,stored_key=c2s=,server_key=c3Y=,iterations=4096"


async def write_user(session: FaultyZooKeeper, user: str, config: dict[str, str]) -> None:
    """A user's znode, and the notification of its writer."""
    path = paths.user(user)
    data = json.dumps({"version": 1, "config": config}).encode()
    if await session.exists(path) is None:
        await session.create(path, data)
    else:
        await session.set(path, data)
    await session.create(paths.CONFIG_CHANGE_PREFIX, b'{"version":2,"entity_path":"users"}', sequential=True)


async def followed(nursery: trio.Nursery) -> tuple[FaultyZooKeeper, UserFollower]:
    server = FaultyServer()
    session = server.connect()
    await ensure_paths(session)
    await write_user(session, "alice", {"SCRAM-SHA-512": SCRAM, "consumer_byte_rate": "1048576"})
    follower = UserFollower(server.connect())
    await nursery.start(follower.run)
    return session, follower


def users(follower: UserFollower) -> set[str]:
    return {user for user, _ in follower.image.credentials.by_user}


async def test_credentials_are_loaded_at_the_start(nursery: trio.Nursery, autojump_clock: MockClock) -> None:
    _, follower = await followed(nursery)

    ((_, credential),) = follower.image.credentials.by_user.items()
    assert (users(follower), credential.iterations, credential.salt) == ({"alice"}, 4096, b"msalt")


async def test_added_and_removed_users_are_seen_after_a_notification(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    session, follower = await followed(nursery)
    await write_user(session, "User/1@prod", {"SCRAM-SHA-256": SCRAM})
    await run_until(lambda: users(follower) == {"alice", "User/1@prod"})
    await write_user(session, "alice", {"consumer_byte_rate": "1048576"})
    await run_until(lambda: users(follower) == {"User/1@prod"})


async def test_first_token_is_seen_although_its_parent_was_missing(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    session, follower = await followed(nursery)
    token = {
        "version": 3,
        "owner": "User%3Aalice",
        "tokenRequester": "User%3Aalice",
        "renewers": [],
        "issueTimestamp": 1,
        "maxTimestamp": 3,
        "expiryTimestamp": 2,
        "tokenId": "p0Xq",
    }
    await ensure_path(session, paths.TOKENS)
    await ensure_path(session, paths.TOKEN_CHANGES)
    await session.create(paths.token("p0Xq"), json.dumps(token).encode())
    await session.create(paths.TOKEN_CHANGE_PREFIX, b"p0Xq", sequential=True)

    await run_until(lambda: "p0Xq" in follower.image.tokens.by_id)


async def test_notifications_are_seen_if_their_parent_appears_while_the_watch_is_set(
    nursery: trio.Nursery, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = FaultyServer()
    writer, reader = server.connect(), server.connect()
    exists = reader.exists

    async def exists_after_creation(path, watch):
        await ensure_paths(writer)
        return await exists(path, watch)

    monkeypatch.setattr(reader, "exists", exists_after_creation)
    follower = UserFollower(reader)
    await nursery.start(follower.run)
    await write_user(writer, "bob", {"SCRAM-SHA-256": SCRAM})
    await trio.sleep(1)

    assert users(follower) == {"bob"}


async def test_changes_during_a_disconnect_are_read_after_the_reconnect(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    server = FaultyServer()
    session, its_own = server.connect(), server.connect()
    await ensure_paths(session)
    follower = UserFollower(its_own)
    await nursery.start(follower.run)
    its_own.disconnect()
    await write_user(session, "bob", {"SCRAM-SHA-256": SCRAM})
    await trio.sleep(1)
    assert users(follower) == set()
    its_own.reconnect()
    await run_until(lambda: users(follower) == {"bob"})


def test_users_are_followed_only_with_a_scram_listener() -> None:
    common = {"broker.id": "1", "zookeeper.connect": "zk:2181", "listeners": "A://h:1"}
    scram = {
        "listener.security.protocol.map": "A:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,PLAIN",
        "listener.name.a.plain.sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule required "
        'username="b" password="p" user_b="p";',
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
    }
    clear = {"listener.security.protocol.map": "A:PLAINTEXT"}

    assert needs_users(ZooKeeperBrokerConfig.of(common | scram))
    assert not needs_users(ZooKeeperBrokerConfig.of(common | clear))
