"""The requests beyond `interface.ZooKeeper`, as bytes: the same cases on one member, on three, and on Apache's server.

With three members, each connection of a test goes to the next one. The servers are shared, so a test has its own `top`.
"""

import contextlib
import hashlib
import itertools
import pathlib
import re
import subprocess
import uuid
from collections.abc import AsyncIterator, Iterator
from typing import Any, Final

import attrs
import pytest
import trio
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, Id, make_digest_acl, make_digest_acl_credential
from puresasl.client import SASLClient

from quorate.ensemble.settings import MemberSettings
from quorate.zookeeper.client.session import CannotConnect, connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.kafka_acls import KafkaAcls
from quorate.zookeeper.znodes import Create, ErrorCode, EventType, SetData, ZooKeeperError
from tests.contracts.zookeepers import members_in_a_thread
from tests.e2e.java.artifacts import QUICK_START, class_path
from tests.rigs.zookeeper_client import PATIENCE_S, Port, RawClient
from tests.rigs.zookeeper_requests import (
    ANY_WATCHES,
    CHILD_WATCHES,
    CREATORS,
    DATA_WATCHES,
    EPHEMERAL,
    PERSISTENT,
    PING,
    RECURSIVE,
    WHO_AM_I,
    Raw,
    Reply,
    add_watch,
    check_watches,
    count_descendants,
    create,
    create_container,
    create_with_ttl,
    delete,
    digest,
    encoded,
    get_ephemerals,
    multi,
    remove_watches,
    sasl,
    set_data,
    set_watches,
)
from tests.rigs.zookeeper_servers import real_zookeeper

CREATED, DELETED, CHANGED, CHILDREN = EventType
KINDS: Final = ("one", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("three", "apache")))
USERS: Final = {"kafka": "secret", "super": "key"}
SUPER_DIGEST: Final = make_digest_acl_credential("root", "key")
ALICES: Final = [make_digest_acl("alice", "a", all=True)]
CHECK_MS: Final = 50
HOUR_MS: Final = 3_600_000


class Servers:
    """Starts each when a test first needs it."""

    def __init__(self, directories: pytest.TempPathFactory, stack: contextlib.ExitStack) -> None:
        self._directories, self._stack = directories, stack
        self._ports: dict[tuple[str, str], list[int]] = {}

    def ports(self, kind: str, required: str = "") -> list[int]:
        """`required`: the scheme with which clients must authenticate."""
        if (kind, required) not in self._ports:
            self._ports[kind, required] = self._start(kind, required, self._directories.mktemp(kind))
        return self._ports[kind, required]

    def _start(self, kind: str, required: str, directory: pathlib.Path) -> list[int]:
        if kind == "apache":
            properties = {
                "zookeeper.extendedTypesEnabled": "true",
                "znode.container.checkIntervalMs": CHECK_MS,
                "zookeeper.DigestAuthenticationProvider.superDigest": SUPER_DIGEST,
                "zookeeper.enforce.auth.enabled": bool(required),
                "zookeeper.enforce.auth.schemes": required,
            }
            apache = real_zookeeper(directory, users=USERS, tick_ms=2000, properties=properties)
            return [self._stack.enter_context(apache)]
        settings = MemberSettings(
            lifetime_check_ms=CHECK_MS,
            super_digest=SUPER_DIGEST,
            sasl_users=USERS,
            required_schemes=frozenset(required.split()),
        )
        return self._stack.enter_context(members_in_a_thread(directory, 1 if kind == "one" else 3, settings))


class Rig:
    def __init__(self, ports: list[int], stack: contextlib.AsyncExitStack) -> None:
        self.ports = [Port(port, stack) for port in ports]
        self.top = f"/{uuid.uuid4().hex}"
        self._next = itertools.cycle(self.ports)

    async def client(self, **options: Any) -> RawClient:
        return await next(self._next).connected(timeout_ms=40_000, **options)

    async def two(self) -> tuple[RawClient, RawClient]:
        """Both see `top`."""
        first = await self.client()
        await first.do(create(self.top))
        return first, await self.client()


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with contextlib.ExitStack() as stack:
        yield Servers(tmp_path_factory, stack)


@pytest.fixture(params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
async def rig(servers: Servers, kind: str) -> AsyncIterator[Rig]:
    async with contextlib.AsyncExitStack() as stack:
        yield Rig(servers.ports(kind), stack)


@pytest.fixture
async def guarded(servers: Servers, kind: str) -> AsyncIterator[Rig]:
    async with contextlib.AsyncExitStack() as stack:
        yield Rig(servers.ports(kind, "sasl"), stack)


async def error_of(client: RawClient, request: Any) -> int:
    return (await client.call(request)).error


async def children(client: RawClient, path: str) -> list[str]:
    await client.do(kazoo.Sync(path))
    return sorted((await client.call(kazoo.GetChildren(path, None))).read().texts())


async def until_gone(client: RawClient, path: str) -> None:
    with trio.fail_after(PATIENCE_S):
        while await error_of(client, kazoo.Exists(path, None)) == 0:  # noqa: ASYNC110
            await trio.sleep(CHECK_MS / 1000)


async def after_a_check(client: RawClient, top: str) -> None:
    """Returns when the server has looked at all containers and TTL nodes that exist now."""
    for _ in range(2):
        await client.do(create_with_ttl(f"{top}/probe", 1))
        await until_gone(client, f"{top}/probe")


async def identities(client: RawClient) -> set[tuple[str, str]]:
    reader = (await client.call(WHO_AM_I)).read()
    return {(reader.text(), reader.text()) for _ in range(reader.count())}


async def log_in(client: RawClient, user: str, password: str) -> Reply:
    """The last response; a good one has proved that the server knows the password."""
    login = SASLClient("zk-sasl-md5", "zookeeper", "DIGEST-MD5", username=user, password=password)
    challenge = (await client.call(sasl(b""))).read().buffer()
    reply = await client.call(sasl(login.process(challenge)))
    if reply.error == 0:
        login.process(reply.read().buffer())
        assert login.complete
    return reply


def response_with(challenge: bytes, changed: dict[str, str | None]) -> bytes:
    """Its proof is right for the changed directives (RFC 2831, 2.1.2.1). None leaves one out."""
    nonce = re.findall(r'nonce="([^"]*)"', challenge.decode())[0]
    usual = {"username": "kafka", "realm": "zk-sasl-md5", "nonce": nonce, "cnonce": "c", "nc": "00000001"}
    usual |= {"qop": "auth", "digest-uri": "zookeeper/zk-sasl-md5", "charset": "utf-8"}
    given = {name: value for name, value in (usual | changed).items() if value is not None}

    def joined(*names: str) -> bytes:
        return ":".join(given.get(name, "auth" if name == "qop" else "") for name in names).encode()

    def md5(*parts: bytes) -> bytes:
        return hashlib.md5(b":".join(parts)).hexdigest().encode()

    secret = hashlib.md5(joined("username", "realm") + b":secret").digest()
    first = md5(secret, joined("nonce", "cnonce", *given.keys() & {"authzid"}))
    proof = md5(first, joined("nonce", "nc", "cnonce", "qop"), md5(b"AUTHENTICATE", joined("digest-uri")))
    return "".join(f'{name}="{value}",' for name, value in given.items()).encode() + b"response=" + proof


class TestContainersAndTtlNodes:
    async def test_container_is_deleted_after_its_last_child(self, rig: Rig) -> None:
        (owner, other), top = await rig.two(), rig.top
        made = (await owner.call(create_container(f"{top}/c"))).read()
        assert (made.text(), made.stat().ephemeral_owner) == (f"{top}/c", 0)
        await owner.do(
            create_container(f"{top}/unused"), create(f"{top}/c/a"), create(f"{top}/c/e", EPHEMERAL)
        )
        await other.do(delete(f"{top}/c/a"), kazoo.Exists(f"{top}/c", True))
        await after_a_check(other, top)
        assert await children(other, top) == ["c", "unused"]

        await owner.do(kazoo.CloseInstance)
        await until_gone(other, f"{top}/c")
        assert await other.synced_events() == [(DELETED, f"{top}/c")]
        assert await children(other, top) == ["unused"]

    async def test_type_of_the_request_makes_a_container_whatever_its_flags(self, rig: Rig) -> None:
        (client, other), top = await rig.two(), rig.top
        await client.do(create(f"{top}/by-flag", 4), Raw(19, bytes(create(f"{top}/by-type").serialize())))
        for name in ("by-flag", "by-type"):
            await client.do(create(f"{top}/{name}/a"), delete(f"{top}/{name}/a"))
        await after_a_check(other, top)

        assert await children(other, top) == ["by-flag"]

    async def test_nested_containers_are_deleted_whatever_their_acls_say(self, rig: Rig) -> None:
        (client, other), top = await rig.two(), rig.top
        await client.do(create_container(f"{top}/a"), create_container(f"{top}/a/b"), create(f"{top}/a/b/c"))
        await client.do(kazoo.SetACL(f"{top}/a", [ACL(1, Id("world", "anyone"))], -1))
        await other.do(delete(f"{top}/a/b/c"))

        await until_gone(other, f"{top}/a")

    async def test_ttl_node_is_deleted_once_it_is_old_and_childless(self, rig: Rig) -> None:
        (client, other), top = await rig.two(), rig.top
        made = (await client.call(create_with_ttl(f"{top}/young-", HOUR_MS, 6))).read()
        assert (made.text(), made.stat().ephemeral_owner) == (f"{top}/young-0000000000", 0)
        await client.do(
            multi([create_with_ttl(f"{top}/old", 1), create(f"{top}/old/child")]), kazoo.CloseInstance
        )
        await after_a_check(other, top)
        assert await children(other, top) == ["old", "young-0000000000"]

        await other.do(delete(f"{top}/old/child"))
        await until_gone(other, f"{top}/old")

    async def test_multi_creates_both_kinds_or_nothing(self, rig: Rig) -> None:
        (client, other), top = await rig.two(), rig.top
        ops = [create_container(f"{top}/c"), create_with_ttl(f"{top}/c/t", HOUR_MS), create(f"{top}/p")]

        failed = await client.call(multi([*ops, create(f"{top}/no/x")]))
        assert failed.results() == [(-1, 0)] * 3 + [(-1, ErrorCode.NO_NODE)]
        assert await children(other, top) == []
        done = await client.call(multi(ops))
        assert done.results() == [(15, f"{top}/c"), (15, f"{top}/c/t"), (1, f"{top}/p")]
        await other.do(delete(f"{top}/c/t"))
        await until_gone(other, f"{top}/c")

    @pytest.mark.parametrize(("ttl_ms", "flags"), [(0, 5), (-1, 5), (2**40, 5), (1, 0), (1, 4), (1, 7)])
    async def test_invalid_ttl_or_mode_is_rejected(self, rig: Rig, ttl_ms: int, flags: int) -> None:
        client = await rig.client()

        assert await error_of(client, create_with_ttl(rig.top, ttl_ms, flags)) == ErrorCode.BAD_ARGUMENTS
        assert await error_of(client, create_with_ttl(rig.top, 2**40 - 1)) == 0


class TestWatches:
    async def test_add_watch_is_answered_with_four_bytes(self, rig: Rig) -> None:
        client = await rig.client()

        assert (await client.call(add_watch(rig.top, PERSISTENT)))[2:] == (0, bytes(4))

    async def test_persistent_watch_reports_every_change_of_a_znode_and_its_list(self, rig: Rig) -> None:
        (writer, watcher), path = await rig.two(), f"{rig.top}/a"
        await watcher.do(add_watch(path, PERSISTENT))
        await writer.do(create(path), set_data(path), create(f"{path}/b"), set_data(f"{path}/b"))
        await writer.do(delete(f"{path}/b"), delete(path), create(path))

        kinds = [CREATED, CHANGED, CHILDREN, CHILDREN, DELETED, CREATED]
        assert await watcher.synced_events() == [(one, path) for one in kinds]

    async def test_recursive_watch_reports_descendants_and_no_lists_of_children(self, rig: Rig) -> None:
        (writer, watcher), path = await rig.two(), f"{rig.top}/a"
        await watcher.do(add_watch(path, RECURSIVE))
        await writer.do(create(path), create(f"{path}/b"), create(f"{path}/b/c"), create(f"{path}x"))
        await writer.do(set_data(f"{path}/b/c"), delete(f"{path}/b/c"), set_data(rig.top))

        assert await watcher.synced_events() == [
            (CREATED, path),
            (CREATED, f"{path}/b"),
            *[(one, f"{path}/b/c") for one in (CREATED, CHANGED, DELETED)],
        ]

    async def test_connection_gets_one_event_for_all_its_watches(self, rig: Rig) -> None:
        (writer, watcher), path = await rig.two(), f"{rig.top}/a"
        await watcher.do(create(path), add_watch(rig.top, RECURSIVE), add_watch(path, PERSISTENT))
        await writer.do(set_data(path), set_data(path))

        assert await watcher.synced_events() == [(CHANGED, path)] * 2

    async def test_events_need_the_permission_to_read_their_znode(self, rig: Rig) -> None:
        (alice, other), secret = await rig.two(), f"{rig.top}/secret"
        await alice.do(digest("alice:a"), add_watch(rig.top, RECURSIVE))
        await other.do(add_watch(rig.top, RECURSIVE))
        await alice.do(create(secret, 0, ALICES), set_data(secret), delete(secret), create(f"{rig.top}/open"))

        seen = [(CREATED, secret), (CHANGED, secret), (DELETED, secret), (CREATED, f"{rig.top}/open")]
        assert await alice.synced_events() == seen
        assert await other.synced_events() == seen[-1:]

    async def test_set_watches_2_restores_all_kinds_and_replays_only_one_time_watches(self, rig: Rig) -> None:
        (writer, former), top = await rig.two(), rig.top
        a, b, c = (f"{top}/{name}" for name in "abc")
        seen = (await former.call(multi(map(create, (a, b, c))))).zxid
        await writer.do(set_data(a), set_data(b), set_data(c))
        watcher = await rig.client(session=former.session, password=former.password)

        await watcher.do(set_watches(seen, data=[a], child=[top], persistent=[b], recursive=[c]))
        assert await watcher.synced_events() == [(CHANGED, a)]
        await writer.do(*[set_data(a), set_data(b)] * 2, create(f"{c}/d"), delete(a))
        assert await watcher.synced_events() == [
            (CHANGED, b),
            (CHANGED, b),
            (CREATED, f"{c}/d"),
            (CHILDREN, top),
        ]

    async def test_watches_are_checked_and_removed_by_kind(self, rig: Rig, kind: str) -> None:
        (writer, watcher), top = await rig.two(), rig.top
        await watcher.do(kazoo.GetData(top, True), kazoo.GetChildren(top, True))

        async def found(client: RawClient) -> list[int]:
            kinds = (DATA_WATCHES, CHILD_WATCHES, ANY_WATCHES)
            return [await error_of(client, check_watches(top, one)) for one in kinds]

        assert await found(watcher) == [0, 0, 0]
        if kind != "apache":  # 3.8.4 also finds the watches of other connections
            assert await found(writer) == [ErrorCode.NO_WATCHER] * 3
        await watcher.do(remove_watches(top, DATA_WATCHES))
        assert await found(watcher) == [ErrorCode.NO_WATCHER, 0, 0]
        assert await error_of(watcher, remove_watches(top, DATA_WATCHES)) == ErrorCode.NO_WATCHER
        await writer.do(set_data(top), create(f"{top}/a"))
        assert await watcher.synced_events() == [(CHILDREN, top)]

    @pytest.mark.parametrize("mode", [PERSISTENT, RECURSIVE])
    async def test_removed_persistent_watch_is_silent(self, rig: Rig, mode: int) -> None:
        (writer, watcher), top = await rig.two(), rig.top
        await watcher.do(
            add_watch(top, mode), check_watches(top, ANY_WATCHES), remove_watches(top, ANY_WATCHES)
        )
        await writer.do(set_data(top), create(f"{top}/a"))

        assert await watcher.synced_events() == []
        assert await error_of(watcher, check_watches(top, ANY_WATCHES)) == ErrorCode.NO_WATCHER


class TestOtherRequests:
    async def test_get_ephemerals_lists_those_of_the_session_with_a_prefix(self, rig: Rig) -> None:
        (client, other), top = await rig.two(), rig.top
        await client.do(
            *(create(f"{top}/{name}", EPHEMERAL) for name in ("a", "ab", "b")), create(f"{top}/ap")
        )
        await other.do(create(f"{top}/ao", EPHEMERAL))

        async def listed(prefix: str) -> list[str]:
            paths = (await client.call(get_ephemerals(prefix))).read().texts()
            return sorted(path.removeprefix(f"{top}/") for path in paths)

        assert await listed("/") == await listed("") == await listed(top) == ["a", "ab", "b"]
        assert (await listed(f"{top}/a"), await listed("/no")) == (["a", "ab"], [])

    async def test_get_all_children_number_counts_descendants(self, rig: Rig) -> None:
        (client, other), top = await rig.two(), rig.top
        await other.do(*(create(f"{top}/{name}") for name in ("a", "a/b", "a/b/c", "ab")))
        await client.do(create(f"{top}/secret", 0, ALICES))

        async def count(path: str) -> int:
            return (await client.call(count_descendants(path))).read().i32()

        assert [await count(f"{top}{below}") for below in ("", "/a", "/ab")] == [5, 2, 0]
        assert await error_of(client, count_descendants(f"{top}/no")) == ErrorCode.NO_NODE
        assert await error_of(client, count_descendants(f"{top}/secret")) == ErrorCode.NO_AUTH
        await after_a_check(client, top)
        assert await count("/") == sum([1 + await count(f"/{name}") for name in await children(client, "/")])

    async def test_reconfig_is_disabled(self, rig: Rig) -> None:
        client = await rig.client()

        assert await error_of(client, kazoo.Reconfig(None, "3", None, -1)) == ErrorCode.RECONFIG_DISABLED
        assert await error_of(client, kazoo.Exists("/", None)) == 0

    async def test_quota_is_refused_where_nothing_enforces_it(self, rig: Rig, kind: str) -> None:
        client = await rig.client()

        expected = ErrorCode.OK if kind == "apache" else ErrorCode.UNIMPLEMENTED
        assert await error_of(client, create(f"/zookeeper/quota{rig.top}")) == expected

    async def test_pipelined_read_sees_the_writes_before_it_and_none_after_it(self, rig: Rig) -> None:
        client, top = (await rig.two())[1], rig.top
        values = [b"%d" % number for number in range(50)]
        asked = [one for value in values for one in (set_data(top, value), kazoo.GetData(top, None))]
        await client.pipeline([encoded(xid, one) for xid, one in enumerate(asked)])

        replies = [Reply.of(await client.receive() or b"") for _ in asked]
        assert [one.read().buffer() for one in replies[1::2]] == values


class TestConnections:
    @pytest.mark.parametrize("wrong", [{"password": b"?" * 16}, {"password": b""}, {"session": 77}], ids=str)
    async def test_wrong_session_or_password_is_answered_as_expired(self, rig: Rig, wrong: Any) -> None:
        owner = await rig.client()
        other = await rig.client(**{"session": owner.session, "password": owner.password, **wrong})

        assert (other.timeout_ms, other.session, other.password) == (0, 0, bytes(16))
        assert await other.receive() is None

    async def test_client_that_has_seen_a_later_zxid_gets_no_answer(self, rig: Rig) -> None:
        assert not await (await rig.ports[0].open()).connect(zxid=2**62)

    @pytest.mark.parametrize("data", [b"\0\x10\0\0", b"\xff\xff\xff\xff", b"\0\0\0\3abc"])
    async def test_frame_of_1_mib_or_without_a_header_ends_the_connection(
        self, rig: Rig, data: bytes
    ) -> None:
        client = await rig.client()
        await client.stream.send_all(data)

        assert await client.receive() is None


class TestLogins:
    async def test_identities_are_listed_without_their_hashes(self, rig: Rig) -> None:
        client = await rig.client()
        assert await identities(client) == {("ip", "127.0.0.1")}

        await client.do(digest("alice:a"), digest("bob:b"))
        assert await identities(client) == {("ip", "127.0.0.1"), ("digest", "alice"), ("digest", "bob")}

    async def test_super_digest_overrides_every_acl(self, rig: Rig) -> None:
        (root, other), secret = await rig.two(), f"{rig.top}/secret"
        await other.do(create(secret, 0, ALICES), digest("root:guess"))
        assert await error_of(other, set_data(secret)) == ErrorCode.NO_AUTH

        await root.do(digest("root:key"), set_data(secret), kazoo.GetData(secret, None))
        await root.do(create(f"{secret}/own", 0, CREATORS))
        assert await identities(root) == {("ip", "127.0.0.1"), ("digest", "root"), ("super", "")}
        acl = (await root.call(kazoo.GetACL(f"{secret}/own"))).read().acl()
        assert (31, "digest", SUPER_DIGEST) in [attrs.astuple(entry) for entry in acl]

    async def test_unknown_scheme_closes_the_connection(self, rig: Rig) -> None:
        client = await rig.client()

        assert await error_of(client, kazoo.Auth(0, "moon", "x")) == ErrorCode.AUTH_FAILED
        assert await client.receive() is None

    async def test_digest_md5_gives_a_sasl_identity(self, rig: Rig) -> None:
        client, other = await rig.two()
        assert (await log_in(client, "kafka", "secret")).error == 0
        await client.do(create(f"{rig.top}/own", 0, CREATORS), set_data(f"{rig.top}/own"))

        assert await identities(client) == {("ip", "127.0.0.1"), ("sasl", "kafka")}
        assert await error_of(other, set_data(f"{rig.top}/own")) == ErrorCode.NO_AUTH

    @pytest.mark.parametrize(
        ("changed", "is_accepted"),
        [
            ({}, True),
            ({"qop": None}, True),
            ({"charset": None}, True),
            ({"authzid": "super"}, True),
            ({"digest-uri": "ZooKeeper/zk-sasl-md5"}, True),
            ({"digest-uri": "zookeeper/localhost"}, False),
            ({"realm": "other"}, False),
            ({"realm": None}, False),
            ({"nonce": "an earlier one"}, False),
            ({"nc": "00000002"}, False),
            ({"qop": "auth-conf"}, False),
            ({"cnonce": None}, False),
            ({"USERNAME": "kafka"}, False),
            ({"x": "x" * 4096}, False),
        ],
        ids=lambda one: f"{one!s:.40}",
    )
    async def test_sasl_response_is_judged_by_its_directives(
        self, rig: Rig, changed: dict[str, str | None], is_accepted: bool
    ) -> None:
        client = await rig.client()
        challenge = (await client.call(sasl(b""))).read().buffer() or b""

        error = await error_of(client, sasl(response_with(challenge, changed)))
        assert error == (0 if is_accepted else ErrorCode.AUTH_FAILED)
        assert not is_accepted or await identities(client) == {("ip", "127.0.0.1"), ("sasl", "kafka")}

    async def test_first_token_of_a_login_is_ignored(self, rig: Rig) -> None:
        assert b"nonce=" in (await (await rig.client()).call(sasl(b"x"))).body

    async def test_second_sasl_login_is_refused(self, rig: Rig) -> None:
        client = await rig.client()
        await log_in(client, "kafka", "secret")

        assert (await error_of(client, sasl(b"")), await client.receive()) == (ErrorCode.AUTH_FAILED, None)

    async def test_sasl_user_super_matches_only_sasl_entries(self, rig: Rig) -> None:
        (client, _), top = await rig.two(), rig.top
        await log_in(client, "super", "key")
        await client.do(
            create(f"{top}/sasl", 0, [ACL(1, Id("sasl", "kafka"))]), create(f"{top}/digest", 0, ALICES)
        )

        await client.do(kazoo.GetData(f"{top}/sasl", None))
        assert await error_of(client, set_data(f"{top}/sasl")) == ErrorCode.NO_AUTH
        assert await error_of(client, kazoo.GetData(f"{top}/digest", None)) == ErrorCode.NO_AUTH

    @pytest.mark.parametrize(("user", "password"), [("kafka", "guess"), ("nobody", "")])
    async def test_failed_login_gets_a_null_token_and_is_closed(
        self, rig: Rig, user: str, password: str
    ) -> None:
        """Java's client reads the token, whatever the error."""
        client = await rig.client()

        assert (await log_in(client, user, password))[2:] == (ErrorCode.AUTH_FAILED, b"\xff" * 4)
        assert await client.receive() is None

    async def test_kazoos_login_protects_kafkas_secrets(self, rig: Rig) -> None:
        """As Kafka's brokers log in; with zookeeper.set.acl secrets are for them alone."""
        await rig.two()
        login = {"mechanism": "DIGEST-MD5", "service": "zookeeper", "username": "kafka", "password": "secret"}
        plain = ConnectSettings(hosts=f"127.0.0.1:{rig.ports[-1].port}{rig.top}")
        mine = attrs.evolve(plain, sasl=login, acl=KafkaAcls(set_acl=True))
        async with connected(mine) as owner, connected(plain) as other:
            await owner.create("/config", b"x")
            await owner.multi(
                [Create("/config/users", None), Create("/config/users/u", b""), SetData("/config", b"y")]
            )
            assert (await other.get("/config")).data == b"y"
            with pytest.raises(ZooKeeperError, match="NO_AUTH"):
                await other.set("/config", b"z")
            for path in ("/config/users", "/config/users/u"):
                with pytest.raises(ZooKeeperError, match="NO_AUTH"):
                    await other.get(path)
        wrong = attrs.evolve(plain, sasl={**login, "password": "other"}, connect_timeout_ms=30_000)
        with pytest.raises(CannotConnect, match="authentication failed"):
            async with connected(wrong):
                pass

    async def test_required_scheme_admits_only_clients_that_have_it(self, guarded: Rig) -> None:
        refused = ErrorCode.SESSION_CLOSED_REQUIRE_SASL
        unknown_type = Raw(77)
        others = (kazoo.Exists("/", None), kazoo.Sync("/"), kazoo.CloseInstance, unknown_type)
        for request in (create(guarded.top), *others):
            client = await guarded.client()
            await client.do(digest("alice:a"))
            assert (await error_of(client, request), await client.receive()) == (refused, None)
        assert (await log_in(await guarded.client(), "kafka", "guess")).error == refused

        client = await guarded.client()
        await log_in(client, "kafka", "secret")
        await client.do(create(guarded.top))
        await client.frame(PING)
        assert (await client.response())[::2] == (-2, 0)

    async def test_ping_without_the_required_login_ends_the_connection(self, guarded: Rig) -> None:
        client = await guarded.client()
        await client.frame(PING)

        assert await client.response() == (-2, 0, ErrorCode.SESSION_CLOSED_REQUIRE_SASL)
        assert await client.receive() is None

    @pytest.mark.parametrize(("scheme", "error"), [("digest", 0), ("unknown", ErrorCode.AUTH_FAILED)])
    @pytest.mark.parametrize("xid", [-4, 7])
    async def test_login_is_answered_with_its_xid(self, rig: Rig, xid: int, scheme: str, error: int) -> None:
        client = await rig.client()
        await client.send(xid, kazoo.Auth(0, scheme, "alice:a"))

        assert await client.response() == (xid, 0, error)


@pytest.mark.slow
def test_javas_client_logs_in_and_uses_the_new_requests_as_on_apaches_server(
    servers: Servers, tmp_path: pathlib.Path
) -> None:
    module = "org.apache.zookeeper.server.auth.DigestLoginModule"
    sections = [
        f'{name} {{ {module} required username="kafka" password="{password}"; }};\n'
        for name, password in (("Right", "secret"), ("Wrong", "guess"))
    ]
    (tmp_path / "jaas.conf").write_text("".join(sections))
    ports = [str(servers.ports(kind)[0]) for kind in ("apache", "one", "three")]
    command = ["java", *QUICK_START, "-Xmx128m", "-cp", class_path("3.9.2")]
    command += [f"-Djava.security.auth.login.config={tmp_path / 'jaas.conf'}"]
    command += [str(pathlib.Path(__file__).with_name("JavaClient.java")), *ports]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)

    events = "NodeCreated/java NodeCreated/java/ttl NodeDeleted/java/ttl NodeDeleted/java"
    expected = f"[ip:127.0.0.1, sasl:kafka] /java/ttl {events} SyncConnected AuthFailed"
    assert re.findall("^saw (.*)", ran.stdout, re.MULTILINE) == [expected] * 3, ran.stderr[-3000:]


class TestFourLetterWords:
    """The patterns are what kazoo, go-zookeeper and monitoring agents parse."""

    async def test_words_have_zookeepers_form(self, rig: Rig) -> None:
        client, port = await rig.client(), rig.ports[0]
        await client.do(add_watch(rig.top, PERSISTENT), create(rig.top))
        summary = (
            r"Latency min/avg/max: \d+/[\d.]+/\d+\nReceived: \d+\nSent: \d+\nConnections: \d+\nOutstanding: \d+\n"
            r"Zxid: 0x[0-9a-f]+\nMode: (standalone|follower)\nNode count: \d+\n"
        )
        version = r"Zookeeper version: 3\.\d+\.\d+[\w.-]*, built on \d\d[\d/-]+ \d\d:\d\d UTC\n"
        own = r" /127\.0\.0\.1:\d+\[1\]\(queued=\d+,recved=\d+,sent=\d+"
        patterns = {
            "ruok": r"\Aimok\Z",
            "isro": r"\Arw\Z",
            "srvr": rf"\A{version}{summary}",
            "stat": rf"\A{version}Clients:\n( /.*\n)+\n{summary}",
            "envi": r"\AEnvironment:\nzookeeper\.version=3\.\d+\.\d+-.*\nhost\.name=",
            "conf": r"\AclientPort=\d+\n(.*\n)*minSessionTimeout=4000\nmaxSessionTimeout=40000\n",
            "cons": rf"{own},sid={client.session:#x},lop=CREA,est=\d{{13}},to=40000,lcxid=0x1,lzxid=0x[0-9a-f]+,"
            r"lresp=\d+,llat=\d+,minlat=\d+,avglat=\d+,maxlat=\d+\)\n",
            "wchs": r"\A[1-9]\d* connections watching [1-9]\d* paths\nTotal watches:[1-9]\d*\n\Z",
        }
        for word, pattern in patterns.items():
            assert re.search(pattern, text := await port.four_letter_word(word.encode())), (word, text)

    async def test_mntr_has_the_classic_keys_and_one_server_leads(self, rig: Rig) -> None:
        texts = [await port.four_letter_word(b"mntr") for port in rig.ports]
        found = [dict(line.split("\t") for line in text.splitlines()) for text in texts]

        assert [one["zk_server_state"] for one in found] in (
            ["standalone"],
            ["follower", "follower", "leader"],
        )
        keys = (
            "version avg_latency max_latency min_latency packets_received packets_sent num_alive_connections "
            "outstanding_requests znode_count watch_count ephemerals_count approximate_data_size global_sessions"
        )
        assert {f"zk_{key}" for key in keys.split()} <= found[0].keys()
