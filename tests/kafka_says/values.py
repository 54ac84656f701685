"""Generates values for every config and quota: the edges of each type, and what Python and Java read differently."""

import itertools
import random
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from quorate.metadata.configs.codes import ConfigType, Scope
from quorate.metadata.configs.keys import BROKER_KEYS, CLIENT_METRICS_KEYS, GROUP_KEYS, TOPIC_KEYS, ConfigKey
from quorate.metadata.configs.releases import (
    KAFKA_3_9,
    KAFKA_4,
)
from tests.rigs.sizes import size


class Case(NamedTuple):
    """`kind`: a resource type, QUOTA or PATTERN. `name`: the resource, the entity or the pattern."""

    kind: str
    name: str
    values: tuple[tuple[str, str], ...] = ()


def _words(text: str) -> list[str]:
    return text.split()


_ODD: Final = " \t\x00\x1c\x85\xa0\u2003\u0661\uff11\u017f\u0131\u0130\u212a\U0001d7d9_+-.,:=0"
_EDGES: Final = [str(sign * 2**bits + by) for bits in (15, 31, 63) for sign in (1, -1) for by in (-1, 0)]
_DOUBLES: Final = _words("0.5 .5 1. 1e-1 1e999 -1e999 1e-999 -0.0 0.5f 0.5D NaN Infinity inf 0x1p-1 1_0 1.01")
_ADDRESSES: Final = _words("""
    127.0.0.1 127.1 1 127.0.0.01 127.0.0.256 ::1 :: [::1] ::1%nosuch ::1%1 ::1% ::ffff:127.0.0.1 ::127.0.0.1
    ::ffff:127.0.0.1%1 0:0:0:0:0:0:0:1 1:2:3:4:5:6:7:: ::2:3:4:5:6:7:8 1:2:3:4:5:6:1.2.3.4 2001:DB8::1 ::00001
    127.0.0.1/8 nosuch.invalid
""")
_DURATIONS: Final = _words("""
    PT1H pt1h P1D P1DT2H3M4.5S PT1,5S PT1.S PT.5S P PT P1DT P1Dt P1W -PT1H PT-1H +PT1H PT+1H -PT-1H PT1H-1M PT0S
    PT1.1234567890S PT9223372036854775807S PT9223372036854775808S P106751991167300D P106751991167301D
    PT1M9223372036854775807S PT99999999999999999999S PT1\u017f PT0000000000000000000000001S
""")
_TEXTS: Final = {
    "share.auto.offset.reset": ["earliest", "by_duration", *(f"by_duration:{one}" for one in _DURATIONS)],
    "throttled.replicas": [
        "0:1, 1:1",
        *_words("* *,* *,0:1 0:1 0:1,1:0 0:1,,1:1 2147483647:1 2147483648:1 1:2147483648 1:"),
    ],
    "match": _words(
        r"client_id=a client_id=a= client_id=a=b client_id=app-{id} client_id=a{1,2} client_id=a\ "
    ),
    "format.version": _words("2.8.1 2.8. 2.8.. 2.8.x 2.8..1 0.10 0.10.2.1 3 3.0-IV2 3.0-IV1.1 3.9 4.0 4.1"),
    "assignor.name": ["sticky"],
    "topic.name": ["__a", "a b", "..", "a" * 250],
    "ip.overrides": _words("127.0.0.1:5 a:1,b:2 a:1, a:x a:-1 ::1:5 [::1]:5 :5 a!:5 a:2147483648 a:1,,b:1"),
    "listeners": _words("""
        PLAINTEXT://a:1 PLAINTEXT://:1 PLAINTEXT://[::1]:1 PLAINTEXT://a PLAINTEXT://a!:1 PLAINTEXT://a:2147483648
        PLAINTEXT://a:1,SSL://a:2 PLAINTEXT://a:1,plaintext://a:2 PLAINTEXT://a:1,SSL://b:1
    """),
    "protocol.map": _words("PLAINTEXT:PLAINTEXT,CONTROLLER:SSL PLAINTEXT:PLAINTEXT,CONTROLLER:TLS"),
    "log.dirs": ["*", "*,a"],
}
_PATTERN_PARTS: Final = list(" \n\U0001f600\u0661") + _words(r"""
    a b z 0 1 - - , . ^ $ | * + ? *? ++ ( ( ) ) ) (a) [ [ [^ ] ] ] [a-z] [z-a] && & { } {1} {1,} {1,2} {2,1} {,1} {id}
    {2147483647} {2147483648} (?: (?= (?! (?<= (?<! (?> (?<n> (?<n>a) (?<1> (?<a_b> (?P<n> (?# (?i) (?x) (?-x) (?x:
    (?U) (?a) (?c) (?) (?<!a) # \ \\ \Q \E \Qa.b\E \d \h \v \V \R \X \b \b{g} \B \A \G \Z \z \1 \9 \0 \07 \0377 \08
    \k<n> \k \x4 \x41 \x{41} \x{110000} \u0041 \u00 \ud83d \ude00 \c \cA \e \t \y \- \] \p \pL \pX \p{L} \p{Alpha}
    \p{alpha} \P{IsLatin} \p{InGreek} \p{IsNosuch} \p{Nosuch} \p{} \p{javaLowerCase} \p{sc=Latn} \N{SPACE} \N
""")


def cases() -> list[Case]:
    """The same ones in every run of a size."""
    draw = random.Random(0)
    return [*dict.fromkeys([*_configs(draw), *_combinations(draw), *_quotas(draw), *_patterns(draw)])]


def cases_of_3_9() -> list[Case]:
    """Values for the topic keys of both releases, and for the brokers' keys from which they inherit."""
    draw = random.Random(0)
    found = list(_combinations(draw))
    for release in (KAFKA_3_9, KAFKA_4):
        for key in release.topic_keys.values():
            for text in _texts(key, draw, size(2, full=100)):
                found.append(Case("TOPIC", "a", ((key.name, text),)))
                found += [Case("BROKER", "", ((synonym.name, text),)) for synonym in key.synonyms]
    return [*dict.fromkeys(found)]


def _configs(draw: random.Random) -> Iterator[Case]:
    for kind, table in (
        ("TOPIC", TOPIC_KEYS),
        ("GROUP", GROUP_KEYS),
        ("CLIENT_METRICS", CLIENT_METRICS_KEYS),
    ):
        for key in table.values():
            yield from (
                Case(kind, "a", ((key.name, text),)) for text in _texts(key, draw, size(15, full=400))
            )
    for key in BROKER_KEYS.values():
        choices = getattr(key.validator, "choices", ())
        usual = key.default or ("java.lang.Object" if key.type is ConfigType.CLASS else (*choices, "1")[0])
        for name, prefix in itertools.product(("", "1"), ("", "listener.name.plaintext.")):
            if size(key.scope is not Scope.READ_ONLY or not (name or prefix), full=True):
                yield Case("BROKER", name, ((prefix + key.name, usual),))
        if key.scope is not Scope.READ_ONLY:
            yield from (
                Case("BROKER", "1", ((key.name, text),)) for text in _texts(key, draw, size(2, full=100))
            )


def _plain(key: ConfigKey) -> list[str]:
    texts = [key.default or "", "", "${a:b}", "a", *getattr(key.validator, "choices", ())]
    if key.type in (ConfigType.SHORT, ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE):
        kind, _, rest = key.name.removeprefix("group.").partition(".")
        bounds = [0, -2, *(getattr(key.validator, end, None) for end in ("min", "max"))]
        bounds += [
            one.default for end in ("min", "max") if (one := BROKER_KEYS.get(f"group.{kind}.{end}.{rest}"))
        ]
        texts += [str(int(bound) + by) for bound in bounds if bound is not None for by in (-1, 0, 1)]
        texts += _DOUBLES if key.type is ConfigType.DOUBLE else _EDGES
    elif key.type is ConfigType.BOOLEAN:
        texts += ["true", "false", "1", "fal\u017fe"]
    elif key.type is ConfigType.LIST:
        texts += [form.format(texts[-1]) for form in ("{0},{0}", "{0} , {0}", "{0},", ",", "{0},\x00,b")]
    return texts


def _texts(key: ConfigKey, draw: random.Random, count: int) -> list[str]:
    special = [text for ending, texts in _TEXTS.items() if key.name.endswith(ending) for text in texts]
    texts = _plain(key) + special
    return [*texts, *map(str.upper, texts), *_damaged(texts, draw, count * (20 if special else 1))]


def _damaged(texts: Sequence[str], draw: random.Random, count: int) -> Iterator[str]:
    for text in draw.choices(texts, k=count):
        at = draw.choice((0, len(text), draw.randint(0, len(text)), draw.randint(0, len(text))))
        yield text[:at] + draw.choice(_ODD) + text[at + draw.randrange(2) :]


def _combinations(draw: random.Random) -> Iterator[Case]:
    """Keys that constrain each other."""
    of_topics = [key for key in TOPIC_KEYS if any(word in key for word in ("retention", "remote", "lag"))]
    for _ in range(size(300, full=10_000)):
        values = {"remote.storage.enable": "true"}
        for key in draw.sample(of_topics, 3):
            is_flag = TOPIC_KEYS[key].type is ConfigType.BOOLEAN
            values[key] = draw.choice(("true", "false") if is_flag else ("-2", "-1", "0", "5", "9"))
        yield Case("TOPIC", "a", tuple(values.items()))


def _quotas(draw: random.Random) -> Iterator[Case]:
    for address in (*_ADDRESSES, *_damaged(_ADDRESSES, draw, size(300, full=10_000))):
        yield Case("QUOTA", f"ip={address}", (("connection_creation_rate", "1"),))
    keys = _words("""
        producer_byte_rate consumer_byte_rate request_percentage controller_mutation_rate connection_creation_rate a
    """)
    parts = _words(
        "user user= user=% user=<default> client-id client-id= client-id=\xe9* ip ip= ip=::1 USER=a"
    )
    pairs = [f"{a}\n{b}" for a, b in itertools.combinations(parts, 2) if a[0] != b[0]]
    yield from (Case("QUOTA", entity, ((key, "1"),)) for entity in parts + pairs for key in keys)
    numbers = _EDGES + _words("0 -0.0 0.5 1.5 1e-320 1e19 1e308 NaN Infinity")
    for entity, key, number in itertools.product(("user", "ip"), keys, numbers):
        yield Case("QUOTA", entity, ((key, number),))


def _patterns(draw: random.Random) -> Iterator[Case]:
    yield from (Case("CLIENT_METRICS", "a", (("match", f"client_id={part}"),)) for part in _PATTERN_PARTS)
    yield from (Case("PATTERN", part * count) for part in (".", "()", "a?") for count in (500, 16_000))
    for form in draw.choices(("{}", "{}", "[{}]", "({})", "(?<!{})", "(?x){}"), k=size(10_000, full=100_000)):
        yield Case("PATTERN", form.format("".join(draw.choices(_PATTERN_PARTS, k=draw.randint(1, 5)))))
