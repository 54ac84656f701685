"""The same keys and the same requests on Apache's server and on members: clients observe the same.

`DIFFERENCES` has the exceptions. A seed that fails prints its step; `-k` selects it.
"""

import contextlib
import itertools
import pathlib
import uuid
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, Id

from quorate.zookeeper.jute import Writer
from quorate.zookeeper.messages import OpCode
from quorate.zookeeper.znodes import ErrorCode
from tests import ROOT
from tests.e2e.ensemble.drawn_steps import ODD_IDS, drawn_steps
from tests.e2e.ensemble.sides import Ask, Move, Observed, Side, Step, auth
from tests.e2e.java.artifacts import NEWEST_ZOOKEEPER
from tests.ensemble.cluster import members
from tests.rigs.sizes import size
from tests.rigs.zookeeper_client import Port
from tests.rigs.zookeeper_requests import (
    CREATORS,
    EPHEMERAL,
    WHO_AM_I,
    Raw,
    add_watch,
    count_descendants,
    create,
    create_container,
    create_with_ttl,
    delete,
    get_ephemerals,
    multi,
    sasl,
    set_data,
)
from tests.rigs.zookeeper_servers import real_zookeeper

pytestmark = pytest.mark.slow

_PROVIDER: Final = "org.apache.zookeeper.server.auth.{}AuthenticationProvider"
KEYS: Final = {
    "znode.container.checkIntervalMs": 10**9,
    "zookeeper.extendedTypesEnabled": "true",
    "zookeeper.forceSync": "no",
    "zookeeper.skipACL": "true",
}
WITH_PROVIDERS: Final = {
    **KEYS,
    "zookeeper.authProvider.1": _PROVIDER.format("SASL"),
    "zookeeper.authProvider.2": _PROVIDER.format("X509"),
}


class Pair(NamedTuple):
    apache: Sequence[Port]
    quorate: Sequence[Port]

    async def observe(self, steps: Iterable[Step]) -> AsyncIterator[tuple[Step, Observed, Observed]]:
        theirs, ours = Side(self.apache, closes_late=True), Side(self.quorate)
        await theirs.open()
        await ours.open()
        for step in steps:
            yield step, await theirs.take(step), await ours.take(step)
        await theirs.close()
        await ours.close()

    async def compare(self, steps: Iterable[Step], name: object) -> list[Observed]:
        found: list[Observed] = []
        async with contextlib.aclosing(self.observe(steps)) as observed:
            async for step, theirs, ours in observed:
                assert ours == theirs, f"{name}, step {len(found) + 1}: {step!r:.1000}"
                found.append(ours)
        return found


@contextlib.contextmanager
def apache_with(keys: dict[str, Any], directory: pathlib.Path) -> Iterator[int]:
    """Before Java 18 a digest login is decoded by the locale."""
    properties = {"file.encoding": "UTF-8", **keys}
    with real_zookeeper(directory, release=NEWEST_ZOOKEEPER, tick_ms=2000, properties=properties) as port:
        yield port


@pytest.fixture(scope="module")
def apache(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    with apache_with(WITH_PROVIDERS, tmp_path_factory.mktemp("apache")) as port:
        yield port


@contextlib.asynccontextmanager
async def paired(
    apache: int, directory: pathlib.Path, count: int = 1, keys: dict[str, Any] = WITH_PROVIDERS
) -> AsyncIterator[Pair]:
    ids = range(1, count + 1)
    async with members(directory) as m, contextlib.AsyncExitStack() as stack:
        own = {"maxClientCnxns": 0, "quorate.fetch.timeout.ms": 30_000, **(m.lines(ids) if count > 1 else {})}
        await m.start_all({**keys, **own}, *ids)
        yield Pair([Port(apache, stack)], [m.port(one) for one in ids])


def new_top() -> str:
    return f"/{uuid.uuid4().hex}"


def with_acl(path: str, *ids: tuple[str, str]) -> Raw:
    """kazoo would send null for an empty id."""
    writer = Writer().text(path).buffer(b"").i32(len(ids))
    for scheme, name in ids:
        writer.i32(31).text(scheme).text(name)
    return Raw(OpCode.CREATE, writer.i32(0).done())


def of_path(kind: OpCode, path: bytes | None, rest: bytes = b"") -> Raw:
    return Raw(kind, Writer().buffer(path).raw(rest).done())


# ---- drawn requests ----------------------------------------------------------------------------------


async def compare_seeds(pair: Pair, seeds: Iterable[int], steps: int) -> None:
    found: list[Observed] = []
    for seed in seeds:
        found += await pair.compare(itertools.islice(drawn_steps(seed, new_top()), steps), f"seed {seed}")

    assert len({one.error for one in found}) >= 12, "the requests reach most errors"
    assert sum(any(one.events) for one in found) > len(found) / 50


async def test_drawn_requests_get_the_same_responses_and_events(apache: int, tmp_path: pathlib.Path) -> None:
    async with paired(apache, tmp_path) as pair:
        await compare_seeds(pair, range(size(3, full=100)), 300)


@pytest.mark.full
async def test_drawn_requests_get_the_same_from_three_members(apache: int, tmp_path: pathlib.Path) -> None:
    async with paired(apache, tmp_path, 3) as pair:
        await compare_seeds(pair, range(1000, 1010), 300)


# ---- chosen requests ---------------------------------------------------------------------------------


def odd_ids(top: str) -> Iterator[Any]:
    for number, one in enumerate(ODD_IDS):
        yield with_acl(f"{top}/{number}", one)
        yield kazoo.GetData(f"{top}/{number}", None)


def odd_creates(top: str) -> Iterator[Any]:
    """Every type with all flags: alone, and as the second op of a multi."""
    kinds = (OpCode.CREATE, OpCode.CREATE_2, OpCode.CREATE_CONTAINER, OpCode.CREATE_TTL)
    for kind, flags in itertools.product(kinds, range(-1, 8)):
        for place in ("alone", "in-multi"):
            path = f"{top}/{kind}{flags}{place}"
            one = create_with_ttl(path, 10**9, flags)
            one = one if kind is OpCode.CREATE_TTL else Raw(kind, one.body[:-8])
            yield one if place == "alone" else multi([set_data(top), one, set_data(top)])
            yield kazoo.Exists(path, None)
    for ttl_ms in (0, -1, 2**40):
        yield create_with_ttl(f"{top}/t", ttl_ms)
        yield multi([delete(f"{top}/missing"), create_with_ttl(f"{top}/t", ttl_ms)])


def refused_writes(top: str) -> Iterator[Any]:
    yield from (create(f"{top}/a"), create(f"{top}/a/b"), create(f"{top}/e", EPHEMERAL))
    names = ("a", "no/a", "e/a", "a/", "a/.", "a/\0", "a/\x1f", "a/\uf000", "a/\U0001f600")
    for path in ("/", "a", *(f"{top}/{name}" for name in names)):
        yield from (create(path), kazoo.SetData(path, b"", 7), kazoo.Delete(path, 7))
        yield multi([kazoo.CheckVersion(path, 7)])
    yield from map(delete, ("/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota", f"{top}/a"))
    yield from (set_data("/zookeeper/config"), create("/zookeeper/config/a"))
    yield from (with_acl(f"{top}/x"), create(f"{top}/x", 0, CREATORS), with_acl(f"{top}/no/x", ("moon", "x")))


def odd_reads(top: str) -> Iterator[Any]:
    for path in (None, b"a", top.encode() + b"/\0", top.encode() + b"/\xff"):
        for kind in (OpCode.EXISTS, OpCode.GET_DATA, OpCode.GET_CHILDREN, OpCode.GET_CHILDREN_2):
            yield of_path(kind, path, b"\1")
        yield from (of_path(kind, path) for kind in (OpCode.GET_ACL, OpCode.GET_ALL_CHILDREN_NUMBER))
    yield from map(kazoo.Sync, ("a", "/\0", "\ufeffé", "/é\U0001f600\uffff\U0010ffff" * 9_000))
    yield create(f"{top}/e", EPHEMERAL)
    yield from map(get_ephemerals, ("", " ", " / ", "\0", "\u2003", f" {top}"))
    yield from (
        of_path(OpCode.GET_EPHEMERALS, None),
        add_watch("", 1),
        add_watch(f"{top}/", 1),
        set_data(top),
    )


def malformed(top: str) -> Iterator[Any]:
    yield from (Raw(number) for number in (0, 10, 77, -1))
    yield kazoo.CheckVersion(top, -1)
    yield from (multi([one]) for one in (Raw(77), kazoo.Exists(top, None), kazoo.GetData(top, None)))
    yield Raw(OpCode.MULTI_READ, multi([delete(top)]).body)
    yield from (Raw(kind) for kind in (OpCode.AUTH, OpCode.SASL, OpCode.MULTI, OpCode.SET_WATCHES))
    yield Raw(OpCode.SET_WATCHES, bytes(8) + b"\x7f\xff\xff\xff")
    yield of_path(OpCode.SET_DATA, top.encode(), Writer().i32(-2).i32(-1).done())
    yield from (of_path(kind, None, bytes(8)) for kind in (OpCode.DELETE, OpCode.SET_DATA))
    yield kazoo.Reconfig(None, "3", None, -1)


def logins(top: str) -> Iterator[Any]:
    secrets = (
        b"bare",
        b"",
        b":",
        b"a:b:c",
        b"\xe9:\xe9",
        b"\xed\xa0:\xf0\x80\xf4\x90\xe0\x80\xc0\xaf\xe2\x82",
        None,
    )
    for number, secret in enumerate(secrets):
        yield from (auth("digest", secret), WHO_AM_I, create(f"{top}/{number}", 0, CREATORS))
        yield from (kazoo.GetACL(f"{top}/{number}"), Raw(OpCode.CLOSE))
    yield from (auth(scheme, b"x") for scheme in ("ip", "sasl", "x509", "world", "super", "", "Digest"))
    yield from (sasl(b""), WHO_AM_I)


CHOSEN: Final = (odd_ids, odd_creates, refused_writes, odd_reads, malformed, logins)


async def compare_chosen(pair: Pair, requests: Callable[[str], Iterator[Any]]) -> None:
    top = new_top()
    await pair.compare((Ask(0, one) for one in (create(top), *requests(top))), requests.__name__)


@pytest.mark.parametrize("requests", CHOSEN)
async def test_chosen_requests_get_the_same_responses(
    apache: int, tmp_path: pathlib.Path, requests: Callable[[str], Iterator[Any]]
) -> None:
    async with paired(apache, tmp_path) as pair:
        await compare_chosen(pair, requests)


@pytest.mark.full
async def test_acl_needs_the_provider_of_its_scheme(tmp_path: pathlib.Path) -> None:
    with apache_with(KEYS, tmp_path) as port:
        async with paired(port, tmp_path, keys=KEYS) as pair:
            await compare_chosen(pair, odd_ids)


async def test_missed_event_needs_no_permission(apache: int, tmp_path: pathlib.Path) -> None:
    top = new_top()
    steps = [Ask(1, create(top, 0, CREATORS)), Move(0, set_data(top), [[top], [], [], [], []])]
    async with paired(apache, tmp_path) as pair:
        assert (await pair.compare(steps, "restoring"))[-1].events[0]


async def test_empty_path_reads_the_root(apache: int, tmp_path: pathlib.Path) -> None:
    """The two roots have different histories, so each is compared with itself."""
    async with paired(apache, tmp_path) as pair:
        for port in (*pair.apache, *pair.quorate):
            client = await port.connected(timeout_ms=40_000)
            for kind in (OpCode.EXISTS, OpCode.GET_DATA, OpCode.GET_CHILDREN, OpCode.GET_ACL):
                empty, root = [await client.call(of_path(kind, path, b"\0")) for path in (b"", b"/")]
                assert (empty.error, empty.body) == (0, root.body)
            counts = [(await client.call(count_descendants(path))).read().i32() for path in ("", "/")]
            assert counts[0] == counts[1] + 1


# ---- the differences ---------------------------------------------------------------------------------


class Difference(NamedTuple):
    documented: str
    """Words of docs/ensemble-migration.md or docs/limits.md."""
    requests: Callable[[str], Sequence[Any]]
    """Of a znode that exists. Only the response to the last one differs."""
    apache: int
    quorate: int


_MANY_NETWORKS: Final = [ACL(31, Id("ip", f"10.0.0.{last}")) for last in range(129)]
DIFFERENCES: Final = (
    Difference(
        "UNIMPLEMENTED for a znode below `/zookeeper/quota`",
        lambda top: [create(f"/zookeeper/quota{top}")],
        ErrorCode.OK,
        ErrorCode.UNIMPLEMENTED,
    ),
    Difference(
        "a new path | 256 KiB",
        lambda top: [create(f"{top}/{'n' * 256 * 1024}")],
        ErrorCode.OK,
        ErrorCode.BAD_ARGUMENTS,
    ),
    Difference(
        "128 entries, 16 KiB",
        lambda top: [create(f"{top}/a", 0, _MANY_NETWORKS)],
        ErrorCode.OK,
        ErrorCode.INVALID_ACL,
    ),
    Difference(
        "16, of 1 KiB each",
        lambda _: [auth("digest", b"%d:x" % number) for number in range(17)],
        ErrorCode.OK,
        ErrorCode.AUTH_FAILED,
    ),
    Difference(
        "A client cannot send `deleteContainer`",
        lambda top: [create_container(f"{top}/c"), Raw(20, Writer().text(f"{top}/c").done())],
        ErrorCode.OK,
        ErrorCode.UNIMPLEMENTED,
    ),
    Difference(
        "A number in an `ip` id has at most ten characters",
        lambda top: [with_acl(f"{top}/a", ("ip", "10.0.0.0/00000000008"))],
        ErrorCode.OK,
        ErrorCode.INVALID_ACL,
    ),
    Difference(
        "the escapes in an `x509` id are not checked",
        lambda top: [with_acl(f"{top}/a", ("x509", r"CN=\q"))],
        ErrorCode.INVALID_ACL,
        ErrorCode.OK,
    ),
    Difference(
        "Some null strings are read as empty ones",
        lambda top: [create(f"{top}/a", 0, [ACL(31, Id("digest", ""))])],
        ErrorCode.MARSHALLING_ERROR,
        ErrorCode.INVALID_ACL,
    ),
)


async def test_each_difference_is_real_and_documented(apache: int, tmp_path: pathlib.Path) -> None:
    page = "".join((ROOT / "docs" / name).read_text() for name in ("ensemble-migration.md", "limits.md"))
    async with paired(apache, tmp_path) as pair:
        for difference in DIFFERENCES:
            top = new_top()
            steps = [Ask(0, one) for one in (create(top), *difference.requests(top))]
            *before, last = [(theirs.error, ours.error) async for _, theirs, ours in pair.observe(steps)]

            assert (set(before), last) == ({(0, 0)}, difference[2:]), difference.documented
            assert difference.documented in page


async def test_an_acl_id_above_the_basic_plane_is_returned_in_utf_8(
    apache: int, tmp_path: pathlib.Path
) -> None:
    """A client could not read what Apache's server returns, and so could not write the ACL back."""
    top, found = new_top(), []
    async with paired(apache, tmp_path) as pair:
        for port in (*pair.apache, *pair.quorate):
            client = await port.connected(timeout_ms=40_000)
            await client.do(with_acl(top, ("world", "anyone"), ("digest", "\U0001f600:x")))
            found.append((await client.call(kazoo.GetACL(top))).body)

    assert b"\xed\xa0\xbd\xed\xb8\x80:x" in found[0]
    assert "\U0001f600:x".encode() in found[1]
