"""Generates and encodes the random requests of simulated ZooKeeper clients. They use only a few paths, so that the
clients conflict.
"""

import random
from collections.abc import Sequence
from typing import Final, NamedTuple

from quorate.metadata.steps import STEP_ITEMS
from quorate.zookeeper.acls import OPEN
from quorate.zookeeper.jute import Writer
from quorate.zookeeper.messages import OpCode

_PARENTS: Final = ("/a", "/b")
_CHILDREN: Final = ("/a/x", "/a/y", "/b/x")
_PATHS: Final = (*_PARENTS, *_CHILDREN)
_EPHEMERAL: Final = 1
_EPHEMERAL_SEQUENTIAL: Final = 3
_CONTAINER: Final = 4
_WITH_TTL: Final = 5


class Op(NamedTuple):
    kind: OpCode
    body: bytes = b""
    path: str = ""
    watch: bool = False


def generate_ops(rng: random.Random, value: bytes, *, has_cost: bool) -> list[Op]:
    """Generates the requests that a client sends without waiting for a response.

    With `has_cost` there is no large multi, because one step of 256 operations would amount to a pause.
    """
    ops: list[Op] = []
    for _ in range(rng.choice([1, 1, 2, 3, 6])):
        chance = rng.random()
        if chance < 0.45:
            ops.append(_write(rng, value))
        elif chance < 0.53:
            ops.append(_multi([_write(rng, value) for _ in range(rng.randint(0, 3))]))
        elif chance < 0.54 and not has_cost:  # it is applied in two steps
            filler = [Op(OpCode.CHECK, Writer().text("/").i32(-1).done())] * STEP_ITEMS
            ops.append(_multi([_set("/", value, -1), *filler, _write(rng, value)]))
        elif chance < 0.64:
            ops += [Op(OpCode.SYNC, Writer().text("/").done()), _read(rng)]
        else:
            ops.append(_read(rng))
    return ops


def burst(rng: random.Random) -> list[Op]:
    """Returns multi requests that amount to seconds of work for the leader."""
    ops = [_multi([Op(OpCode.CHECK, Writer().text("/").i32(-1).done())] * rng.choice([10, 30]))]
    return ops * rng.choice([20, 120])


def long_read(rng: random.Random) -> Op:
    """Returns a multi-read that holds the tree for many steps, as a long list of children does."""
    ops = [Op(OpCode.GET_DATA, Writer().text("/none").flag(False).done())] * rng.choice([200, 400])
    return _multi(ops)._replace(kind=OpCode.MULTI_READ)


def many_reads(rng: random.Random) -> list[Op]:
    return [Op(OpCode.GET_DATA, Writer().text("/").flag(False).done(), "/")] * rng.choice([50, 150])


def watch(rng: random.Random) -> Op:
    path = rng.choice(_PATHS)
    return Op(OpCode.EXISTS, Writer().text(path).flag(True).done(), path, watch=True)


def ephemeral(rng: random.Random) -> Op:
    return Op(OpCode.CREATE, Writer().text(rng.choice(_PATHS)).buffer(b"").acl(OPEN).i32(_EPHEMERAL).done())


def _read(rng: random.Random) -> Op:
    kind, path = rng.choice([OpCode.GET_DATA, OpCode.EXISTS, OpCode.GET_CHILDREN]), rng.choice([*_PATHS, "/"])
    watch = rng.random() < 0.5
    return Op(kind, Writer().text(path).flag(watch).done(), path, watch)


def _write(rng: random.Random, value: bytes) -> Op:
    chance, path = rng.random(), rng.choice(_PATHS)
    if chance < 0.25:
        return _set(rng.choice([path, "/"]), value, rng.choice([-1, -1, 0, 1]))
    if chance < 0.55:
        return Op(OpCode.DELETE, Writer().text(path).i32(-1).done())
    flags = rng.choice(
        [0, _CONTAINER, _CONTAINER, _WITH_TTL] if path in _PARENTS else [0, _EPHEMERAL, _EPHEMERAL]
    )
    if flags == _EPHEMERAL and rng.random() < 0.1:
        flags = _EPHEMERAL_SEQUENTIAL
    body = Writer().text(path).buffer(value).acl(OPEN).i32(flags)
    if flags == _WITH_TTL:
        return Op(OpCode.CREATE_TTL, body.i64(rng.choice([1, 500])).done())
    return Op(OpCode.CREATE_CONTAINER if flags == _CONTAINER else OpCode.CREATE, body.done())


def _set(path: str, value: bytes, version: int) -> Op:
    return Op(OpCode.SET_DATA, Writer().text(path).buffer(value).i32(version).done())


def _multi(ops: Sequence[Op]) -> Op:
    writer = Writer()
    for op in ops:
        writer.i32(op.kind).flag(False).i32(-1).raw(op.body)
    return Op(OpCode.MULTI, writer.i32(-1).flag(True).i32(-1).done())


def set_watches(zxid: int, *lists: Sequence[str]) -> Op:
    writer = Writer().i64(zxid)
    for paths in lists:
        writer.i32(len(paths))
        for path in paths:
            writer.text(path)
    return Op(OpCode.SET_WATCHES, writer.done())
