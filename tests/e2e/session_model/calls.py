"""Drawn requests on a few shared znodes, and the results in their responses."""

import random
from typing import Any, Final, NamedTuple

import attrs
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, ANYONE_ID_UNSAFE, OPEN_ACL_UNSAFE, Permissions, make_digest_acl

from tests.rigs.zookeeper_requests import RECURSIVE, Reply, add_watch, create, delete, digest, multi, set_data

WRITES: Final = ("create", "delete", "set", "set_acl", "multi")
READS: Final = {
    "exists": kazoo.Exists,
    "get": kazoo.GetData,
    "list": kazoo.GetChildren,
    "list_with_stat": kazoo.GetChildren2,
}
STAT_FIELDS: Final = ("czxid", "mzxid", "pzxid", "version", "cversion", "aversion")
_USERS: Final = ("first", "second")
_NAMES: Final = ("a", "a", "b", "b", "a/x", "a/y", "b/x", "b/y")


class Result(NamedTuple):
    error: int = 0
    data: bytes | None = None
    children: list[str] | None = None
    stat: dict[str, int] | None = None


class Event(NamedTuple):
    type: int
    path: str


@attrs.define
class Call:
    """A request, and what has become of it."""

    kind: str
    path: str = ""
    data: bytes = attrs.field(default=b"", repr=False)
    user: str | None = None
    """It logs in, or becomes the znode's owner. Only the owner may read the znode and set its data."""
    watches: bool = False
    parts: tuple[Call, ...] = ()
    mark: str | None = None
    """A multi also creates this znode, which shows its fate if the response is lost."""

    logged_in: frozenset[str] = frozenset()
    """These users had logged in on the connection before it."""
    sent_after_zxid: int = 0
    """Some client had seen this zxid when it was sent."""
    zxid: int | None = None
    result: Result | None = None


def draw_batch(rng: random.Random, root: str, *, with_marks: bool) -> list[Call]:
    """Draws the requests that a client sends at once. With marks, all writes are multis."""
    write_share = rng.choice([0.02, 0.2, 0.5])
    batch = [Call("sync", "/")] if rng.random() < 0.1 else []
    for _ in range(rng.choice([1, 1, 1, 1, 5, 40, 300])):
        if rng.random() < 0.004:
            login = Call("login", user=rng.choice(_USERS))
            batch.append(rng.choice([login, Call("watch_subtree", f"{root}/a"), Call("sync", "/")]))
        elif rng.random() > write_share:
            batch.append(Call(rng.choice(list(READS)), _draw_path(rng, root), watches=rng.random() < 0.3))
        elif with_marks:
            mark = f"{root}/marks/{rng.getrandbits(64):x}"
            batch.append(attrs.evolve(_draw_write(rng, root, "multi"), mark=mark))
        else:
            batch.append(_draw_write(rng, root, rng.choice(WRITES)))
    return batch


def _draw_path(rng: random.Random, root: str) -> str:
    return f"{root}/{rng.choice(_NAMES)}"


def _draw_write(rng: random.Random, root: str, kind: str) -> Call:
    path = _draw_path(rng, root)
    if kind != "multi":
        size = 6000 if rng.random() < 0.02 else 8  # A large write passes no reads.
        return Call(kind, path, data=rng.randbytes(size), user=rng.choice([None, None, None, *_USERS]))
    if rng.random() < 0.3:
        return Call(kind, parts=(Call("delete", path), Call("create", path)))
    kinds = rng.choices(["create", "delete", "set"], k=rng.randint(1, 3))
    return Call(kind, parts=tuple(_draw_write(rng, root, part) for part in kinds))


def request_of(call: Call) -> Any:
    if call.kind in READS:
        return READS[call.kind](call.path, call.watches)
    marks = [] if call.mark is None else [create(call.mark)]
    makers = {
        "create": lambda: kazoo.Create(call.path, call.data, _acl(call.user), 0),
        "delete": lambda: delete(call.path),
        "set": lambda: set_data(call.path, call.data),
        "set_acl": lambda: kazoo.SetACL(call.path, _acl(call.user), -1),
        "multi": lambda: multi([*map(request_of, call.parts), *marks]),
        "login": lambda: digest(f"{call.user}:password"),
        "watch_subtree": lambda: add_watch(call.path, RECURSIVE),
        "sync": lambda: kazoo.Sync(call.path),
    }
    return makers[call.kind]()


def _acl(owner: str | None) -> list[ACL]:
    if owner is None:
        return OPEN_ACL_UNSAFE
    of_anyone = ACL(Permissions.CREATE | Permissions.DELETE | Permissions.ADMIN, ANYONE_ID_UNSAFE)
    return [of_anyone, make_digest_acl(owner, "password", read=True, write=True)]


def result_of(call: Call, reply: Reply) -> Result:
    """The result of a write is only its error code; later reads show what it has done."""
    if reply.error:
        return Result(reply.error)
    reader = reply.read()
    if call.kind == "multi" and reader.i32() == -1:
        return Result(next(error for _type, error in reply.results() if error))
    if call.kind not in READS:
        return Result()
    data = reader.buffer() if call.kind == "get" else None
    children = sorted(reader.texts()) if call.kind.startswith("list") else None
    stat = None if call.kind == "list" else stat_of(reader.stat())
    return Result(0, data, children, stat)


def stat_of(source: Any) -> dict[str, int]:
    return {name: getattr(source, name) for name in STAT_FIELDS}
