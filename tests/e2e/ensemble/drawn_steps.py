"""Draws requests on a small tree, so that they meet each other. About one in five has an odd value or is cut short."""

import random
from collections.abc import Iterator, Sequence
from typing import Final

from kazoo.protocol import serialization as kazoo
from kazoo.security import make_digest_acl_credential

from quorate.zookeeper.jute import Writer
from quorate.zookeeper.messages import OpCode
from tests.e2e.ensemble.sides import SECRETS, Ask, Move, Step, auth
from tests.rigs.zookeeper_requests import WHO_AM_I, Raw, create, multi

_NAMES: Final = (b"a", b"b", b"c", b"a0000000001", "é x".encode())
_ODD_ENDS: Final = (
    *(
        b"/",
        b"//a",
        b"/.",
        b"/..",
        b"/...",
        b"/\x01",
        b"/\0",
        b"/\x7f",
        b"/\xff",
        b"/\xed\xa0\x80",
        b"/" + b"n" * 2000,
    ),
    *(f"/{one}".encode() for one in "\u2028\uf8ff\ufff0\U0001f600"),
)
_ANYONE: Final = ("world", "anyone")
_IDS: Final = (
    *[_ANYONE] * 3,
    ("auth", ""),
    ("auth", "x"),
    ("digest", make_digest_acl_credential("ann", "red")),
    ("ip", "127.0.0.1"),
    ("ip", "127.0.0.0/8"),
    ("ip", "10.0.0.0/8"),
)
_ODD_IDS_BY_SCHEME: Final = {
    "world": ("x", ""),
    "super": ("",),
    "moon": ("x",),
    "digest": ("x", "x:", ":x", ":", "x:y:", "x::y", "x:y:z", ""),
    "ip": (
        *(
            "127.0.0.01",
            "+127.0.0.1",
            "127.-0.0.1",
            "127.0.0.\u0661",
            "127.0.0.1 ",
            "127.0.0.1_0",
            "127.0.0.256",
        ),
        *(
            "127.1",
            "127.0.0.1.",
            "localhost",
            "",
            "127.0.0.1/33",
            "127.0.0.1/",
            "127.0.0.9/+29",
            "127.0.0.1/-1",
        ),
        *(
            "1.2.3.4/0",
            "127.0.0.9/28",
            "127.0.0.1/8/8",
            "::1",
            "::",
            "::/0",
            "0:0:0:0:0:0:0:1",
            "::1/129",
            "[::1]",
        ),
        *(
            "1::2::3",
            ":::",
            "1:2:3:4:5:6:7::",
            "1:2:3:4::5:6:7:8",
            "1:2:3",
            "::00001",
            "::g",
            "::-1",
            "::0x1",
        ),
        *("::ffff:127.0.0.1", "fe80::1%1"),
    ),
    "sasl": ("x", "", "a/b@C", "a@B", "@", "a@b@c", "a/b/c@D", "a/b/c", "a@b/c"),
    "x509": (
        *(
            "x",
            "",
            "CN=x",
            "cn = x , O=y",
            "CN=",
            "CN=x,",
            "CN=a+OU=b;C=DE",
            'CN="a,b"',
            'CN=a"b',
            r"CN=a\,b",
        ),
        *("MOON=x", "1.2.3=x", "OID.1.2.3=x", "CN=a=b", "CN=a<b", "=x", "EMAILADDRESS=a@b"),
    ),
}
ODD_IDS: Final = tuple((scheme, one) for scheme, ids in _ODD_IDS_BY_SCHEME.items() for one in ids)
_CREATES: Final = (OpCode.CREATE, OpCode.CREATE_2, OpCode.CREATE_CONTAINER, OpCode.CREATE_TTL)
_READS: Final = (OpCode.EXISTS, OpCode.GET_DATA, OpCode.GET_CHILDREN, OpCode.GET_CHILDREN_2)
_OF_A_PATH: Final = (
    OpCode.GET_ACL,
    OpCode.GET_ACL,
    OpCode.SYNC,
    OpCode.GET_EPHEMERALS,
    OpCode.GET_ALL_CHILDREN_NUMBER,
)
_LONG_TTL_MS: Final = 10**9


def drawn_steps(seed: int, top: str) -> Iterator[Step]:
    """Without an end. `top` must not exist; nothing outside it is touched."""
    draw = _Draw(random.Random(seed), f"{top}/r")
    for path in (top, f"{top}/r", f"{top}/r/keep"):
        yield Ask(0, create(path))
    while True:
        yield draw.step()


class _Draw:
    def __init__(self, rng: random.Random, root: str) -> None:
        self._rng, self._root = rng, root

    def step(self) -> Step:
        rng = self._rng
        client = rng.randrange(len(SECRETS))
        if rng.random() < 0.02:
            lists = [[self._watched() for _ in range(rng.randrange(3))] for _ in range(5)]
            return Move(client, self._write(), lists)
        request = self._request()
        if rng.random() < 0.02 and request.body:
            request = Raw(request.type, request.body[: rng.randrange(len(request.body))])
        return Ask(client, request, self._usually([1, 7], [0, -2, -4, -8, 2**31 - 1, -(2**31)]))

    def _usually[T](self, usual: Sequence[T], odd: Sequence[T]) -> T:
        return self._rng.choice(odd if self._rng.random() < 0.08 else usual)

    def _request(self) -> Raw:
        rng = self._rng
        makers = {
            self._write: 38,
            lambda: multi([self._write(in_multi=True) for _ in range(rng.choice([0, 1, 1, 2, 2, 3, 5]))]): 12,
            lambda: Raw(rng.choice(_READS), self._path().flag(rng.random() < 0.6).done()): 26,
            lambda: Raw(rng.choice(_OF_A_PATH), self._path().done()): 10,
            self._multi_read: 3,
            lambda: Raw(OpCode.ADD_WATCH, self._path().i32(self._usually([0, 1], [-1, 2])).done()): 3,
            self._check_or_remove_watches: 5,
            self._rare: 3,
        }
        return rng.choices([*makers], [*makers.values()])[0]()

    def _rare(self) -> Raw:
        logins = [auth("ip", b""), auth("moon", b"x"), auth("sasl", b"x"), auth("digest", None)]
        close = Raw(kazoo.CloseInstance.type)
        return self._rng.choice(
            [WHO_AM_I, close, close, close, Raw(OpCode.PING), Raw(77), self._rng.choice(logins)]
        )

    def _multi_read(self) -> Raw:
        rng = self._rng
        kinds = [rng.choice([OpCode.GET_DATA, OpCode.GET_CHILDREN]) for _ in range(rng.randrange(1, 4))]
        reads = [Raw(kind, self._path().flag(rng.random() < 0.5).done()) for kind in kinds]
        return Raw(OpCode.MULTI_READ, multi(reads).body)

    def _check_or_remove_watches(self) -> Raw:
        kind = self._rng.choice([OpCode.CHECK_WATCHES, OpCode.REMOVE_WATCHES])
        return Raw(kind, self._path().i32(self._usually(range(1, 6), [0, 6])).done())

    def _watched(self) -> str:
        return self._root + self._rng.choice(["", "/a", "/b", "/c", "/a/b"])

    def _path(self, least_names: int = 0) -> Writer:
        rng = self._rng
        names = rng.choices(_NAMES, k=max(least_names, rng.choice([0, 1, 1, 1, 1, 2, 2, 3])))
        path = b"/".join([self._root.encode(), *names])
        return Writer().buffer(self._usually([path], [path[1:], *(path + end for end in _ODD_ENDS)]))

    def _add_acl(self, writer: Writer) -> Writer:
        rng = self._rng
        if rng.random() < 0.65:
            return writer.i32(1).i32(31).text("world").text("anyone")
        count = rng.choice([0, 1, 1, 2, 2, 3])
        writer.i32(count)
        for _ in range(count):
            scheme, name = rng.choice(ODD_IDS if rng.random() < 0.25 else _IDS)
            writer.i32(rng.choice([31, 31, 31, 1, 3, 15, 16, 30, 0, -1, rng.randrange(64)])).text(
                scheme
            ).text(name)
        return writer

    def _write(self, *, in_multi: bool = False) -> Raw:
        rng = self._rng
        others = [*[OpCode.DELETE] * 3, *[OpCode.SET_DATA] * 2, OpCode.CHECK if in_multi else OpCode.SET_ACL]
        kind = rng.choice([*_CREATES, OpCode.CREATE, OpCode.CREATE_2, *others])
        writer = self._path(least_names=kind is OpCode.SET_ACL)  # the root stays open to all
        if kind in (*_CREATES, OpCode.SET_DATA):
            writer.buffer(rng.choice([None, b"", b"x", rng.randbytes(rng.randrange(50))]))
        if kind in (*_CREATES, OpCode.SET_ACL):
            self._add_acl(writer)
        if kind in _CREATES:
            self._add_mode(writer, kind)
        else:
            writer.i32(rng.choice([-1, -1, -1, 0, 0, 1, 2, -2]))
        return Raw(kind, writer.done())

    def _add_mode(self, writer: Writer, kind: OpCode) -> None:
        usual = {OpCode.CREATE_CONTAINER: [4], OpCode.CREATE_TTL: [5, 6]}.get(kind, [0, 0, 0, 0, 1, 2, 3])
        # Apache's server validates an ephemeral container as ephemeral, and stores it as a container.
        odd = [-1, 0, 2, 4, 5, 6, 7] if kind is OpCode.CREATE_CONTAINER else range(-1, 8)
        mode = self._usually(usual, odd)
        writer.i32(mode)
        if kind is OpCode.CREATE_TTL:
            # With other flags, it would commit a negative TTL, and then fail to apply it.
            writer.i64(self._usually([_LONG_TTL_MS, 2**40 - 1], [0, 2**40, *([-1] if mode in usual else [])]))
