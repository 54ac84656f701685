"""The queues of locks on a real server: ACLs, containers, a lack of space, and a start without a server."""

import concurrent.futures
import contextlib
import uuid

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl, make_digest_acl

import quorate
from quorate.library.coordination import claim
from quorate.testing import ensemble
from quorate.zookeeper.client.queue_client import QueueClient
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError
from tests.rigs.waiting import wait_until
from tests.testing.kazoo_client import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

TO_QUEUE = {"create": True, "read": True, "delete": True}
WITHOUT_DELETE = make_acl("world", "anyone", create=True, read=True)


@pytest.fixture(scope="module")
def server():
    config = {"maxSessionTimeout": 600_000, "znode.container.checkIntervalMs": 50}
    with ensemble(members=1, config=config) as running:
        yield running


@pytest.fixture
def path():
    return f"/{uuid.uuid4().hex}"


@pytest.fixture
def log_in(server):
    with contextlib.ExitStack() as stack:

        def coordinator_of(user=None, *, set_acl=False):
            config = user and {"quorate.zookeeper.digest": f"{user}:word", "zookeeper.set.acl": set_acl}
            return stack.enter_context(
                quorate.Coordinator(server.hosts, session_timeout=600, timeout=WITHIN_S, config=config)
            )

        yield coordinator_of


def for_both(**permissions):
    return [make_digest_acl(user, "word", **permissions) for user in ("blue", "green")]


def take(coordinator, path, **options):
    with coordinator.lock(path, timeout=0, **options):
        pass


def refuse_joins(monkeypatch, *codes):
    """Joins of an existing queue fail with these codes, one after another."""
    left, join = list(codes), QueueClient.join_queue

    async def refusing(zookeeper, prefix, data):
        if left and await zookeeper.exists(prefix.rpartition("/")[0]):
            raise ZooKeeperError(left.pop(0), prefix)
        return await join(zookeeper, prefix, data)

    monkeypatch.setattr(QueueClient, "join_queue", refusing)


@pytest.mark.parametrize("set_acl", [False, True])
@pytest.mark.parametrize("admin", [False, True])
def test_two_logins_share_a_lock_that_strangers_cannot_touch(log_in, client, path, admin, set_acl):
    client.create(path, acl=for_both(**TO_QUEUE, admin=admin))
    green = log_in("green")
    with log_in("blue", set_acl=set_acl).lock(path, name="blue") as tenure:
        with pytest.raises(quorate.LockTimeout):
            take(green, path)
        assert next(green.leaders(path)).name == "blue"
        with pytest.raises(NoAuthError):
            client.set(tenure.znode, b"stranger")
    take(green, path)


@pytest.mark.parametrize("container", [False, True])
@pytest.mark.parametrize("admin", [False, True])
def test_a_new_path_is_as_protected_as_its_parent(log_in, client, path, admin, container, caplog):
    client.create(path, acl=for_both(create=True, read=True, admin=admin))
    blue, below = log_in("blue"), f"{path}/a/b"
    with blue.lock(below, container=container) as tenure:
        with pytest.raises(quorate.Rejected):
            take(log_in(), below)
        with pytest.raises(NoAuthError):
            client.get(tenure.znode)
        with pytest.raises(quorate.LockTimeout if admin else quorate.Rejected):
            take(log_in("green"), below)
    take(blue, below)
    assert ("is closed to green" in caplog.text) != admin


@pytest.mark.parametrize("user", [None, "blue"])
def test_a_lock_is_taken_only_where_it_can_be_released(log_in, client, path, user):
    client.create(path, acl=[WITHOUT_DELETE, make_digest_acl("green", "word", delete=True)])
    coordinator = log_in(user)
    with pytest.raises(quorate.Rejected, match="delete"):
        take(coordinator, path)
    take(log_in("green"), path)
    assert client.get_children(path) == []

    take(coordinator, f"{path}/new")
    assert client.get_children(f"{path}/new") == []


def test_who_may_only_queue_cannot_change_the_znodes_of_a_login(log_in, client, path, caplog):
    client.create(path, acl=[WITHOUT_DELETE, *for_both(**TO_QUEUE)])
    with log_in("blue").lock(f"{path}/new") as tenure:
        for znode in (f"{path}/new", tenure.znode):
            with pytest.raises(NoAuthError):
                client.set(znode, b"stranger")
            with pytest.raises(NoAuthError):
                client.set_acls(znode, [WITHOUT_DELETE])
    take(log_in(), f"{path}/new")
    assert "is closed to" not in caplog.text


def test_a_contender_waits_behind_a_znode_that_it_may_not_read(log_in, client, path):
    client.create(path)
    client.create(f"{path}/a__lock__", acl=for_both(all=True), sequence=True)
    with pytest.raises(quorate.LockTimeout):
        take(log_in(), path)


def test_only_containers_go_away(log_in, client, path):
    coordinator = log_in()
    take(coordinator, f"{path}/stays")
    take(coordinator, f"{path}/orders/1", container=True)
    for _ in coordinator.election(f"{path}/leader", container=True):
        break
    wait_until(lambda: client.get_children(path) == ["stays"], "a container stays")


def test_a_container_that_never_had_a_contender_is_deleted(log_in, client, path, monkeypatch):
    refuse_joins(monkeypatch, ErrorCode.QUOTA_EXCEEDED)
    with pytest.raises(quorate.Rejected, match="QUOTA_EXCEEDED"):
        take(log_in(), f"{path}/orders/1", container=True)
    assert client.exists(path) is None


def test_an_election_waits_through_passing_refusals_and_warns_once(log_in, path, monkeypatch, caplog):
    monkeypatch.setattr(claim, "_QUOTA_RETRY_S", 0)
    refuse_joins(monkeypatch, *[ErrorCode.QUOTA_EXCEEDED, ErrorCode.THROTTLED, ErrorCode.SESSION_MOVED] * 2)
    assert next(iter(log_in().election(path))).token
    assert caplog.text.count("has no room") == 1


def test_asking_for_a_leader_leaves_no_watch(log_in, path):
    coordinator = log_in()
    assert next(coordinator.leaders(path)) is None
    assert not coordinator._thread.connection.session.zookeeper._client._data_watchers


@pytest.mark.parametrize(
    "prefix", ["_c_1-lock-", "lock-", "_c_1-latch-", "_c_1-__WRIT__", "_c_1-__READ__", "x-72057-", "n_"]
)
def test_a_lock_waits_for_a_holder_of_another_library(log_in, client, path, prefix):
    foreign = client.create(f"{path}/{prefix}", b"other", ephemeral=True, sequence=True, makepath=True)
    coordinator = log_in()
    with pytest.raises(quorate.LockTimeout, match=f"{foreign} holds it"), coordinator.lock(path, timeout=0):
        pass
    assert next(coordinator.leaders(path)).name == "other"

    client.delete(foreign)
    take(coordinator, path)


def test_other_sequential_znodes_do_not_hold_a_lock(log_in, client, path):
    client.create(f"{path}/block-", sequence=True, makepath=True)
    with log_in().lock(path, timeout=0) as tenure:
        assert client.exists(tenure.znode)


@pytest.mark.parametrize("name", ["lock-0000000000", "db-lock-2027010520"])
def test_the_path_of_a_nested_lock_is_no_contender(log_in, client, path, name):
    coordinator = log_in()
    with coordinator.lock(f"{path}/{name}"):
        assert next(coordinator.leaders(path)) is None
        with coordinator.lock(path, timeout=0) as tenure:
            assert tenure.znode.endswith("0000000001")


def test_an_ephemeral_znode_that_ends_in_a_date_is_no_contender(log_in, client, path):
    client.create(f"{path}/lease-2027010520", ephemeral=True, makepath=True)
    with log_in().lock(path, timeout=0) as tenure:
        assert tenure.znode.endswith("0000000002")


def test_a_lock_waits_for_a_foreign_holder_that_it_may_not_read(log_in, client, path):
    client.ensure_path(path)
    client.create(
        f"{path}/_c_1-lock-", ephemeral=True, sequence=True, acl=[make_digest_acl("a", "b", all=True)]
    )
    with pytest.raises(quorate.LockTimeout), log_in().lock(path, timeout=0):
        pass


def test_a_waiter_queues_behind_a_later_contender_of_another_library(log_in, client, path):
    def join():
        return client.create(f"{path}/_c_1-lock-", ephemeral=True, sequence=True, makepath=True)

    def numbers():
        return [int(name[-10:]) for name in client.get_children(path) if "__lock__" in name]

    first, coordinator = join(), log_in()
    with concurrent.futures.ThreadPoolExecutor() as threads, contextlib.closing(coordinator):
        waiter = threads.submit(lambda: next(iter(coordinator.election(path))).token)
        wait_until(numbers, "nobody waits")
        second = join()
        client.delete(first)
        wait_until(lambda: waiter.done() or numbers() == [3], "the waiter has kept its position")
        assert not waiter.done()
        client.delete(second)
        waiter.result(WITHIN_S)


@pytest.mark.parametrize(
    ("chroot", "config"), [("/a/../b", None), ("/a\n", None), ("", {"zookeeper.set.acl": True}), ("", {1: 2})]
)
def test_arguments_that_can_never_work_are_refused_at_once(server, chroot, config):
    with pytest.raises(quorate.InvalidArgument):
        quorate.Coordinator(server.hosts + chroot, config=config)


def test_a_start_without_waiting_is_like_an_outage(server, client, path):
    with contextlib.closing(
        quorate.Coordinator(server.hosts, session_timeout=600, timeout=0.2)
    ) as coordinator:
        server.pause(1)
        try:
            assert coordinator.start(wait=False).state == "reconnecting"
            with pytest.raises(quorate.Unreachable):
                take(coordinator, path)
        finally:
            server.resume(1)
        with coordinator.lock(path, container=True):
            assert coordinator.state == "connected"
    wait_until(lambda: client.exists(path) is None, "it was no container")


def test_a_start_without_waiting_fails_at_a_refused_login(server, path):
    login = {"quorate.zookeeper.sasl.username": "nobody", "quorate.zookeeper.sasl.password": "wrong"}
    with contextlib.closing(quorate.Coordinator(server.hosts, config=login).start(wait=False)) as coordinator:
        with pytest.raises(quorate.Rejected), coordinator.lock(path, timeout=WITHIN_S):
            pass
        wait_until(lambda: coordinator.state == "failed", "it has not given up")
