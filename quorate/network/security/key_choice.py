"""Chooses among the keys of a keystore, and ranks them as Java's default key manager does (pure).

Python's TLS has one key for all peers, while Java chooses in each handshake. So `make_context` needs an alias.

A client has one key, and so has a listener with its outgoing connections. A running node rejects a renewal that makes
the choice ambiguous.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from quorate.network.security import der
from quorate.network.security.settings import StoreSource
from quorate.network.security.store_formats import UnusableStore

_PUBLIC_KEY_FIELD: Final = 5
_KEY_TYPES: Final = ("1.2.840.10045.2.1", "1.3.101.112", "1.3.101.113", "1.2.840.113549.1.1.1")
"""EC, Ed25519, Ed448 and RSA, in the order of Java's preference."""
_BUCKETS: Final = 16
_LOAD_FACTOR: Final = 0.75

Chains = Mapping[str, Sequence[bytes]]
"""The certificates of each key in DER, by alias."""


class KeyChoice(NamedTuple):
    """The alias of the key in use, and all keys in the order of Java's preference."""

    alias: str
    chains: Chains


def choose_key(chains: Chains, source: StoreSource) -> KeyChoice:
    """Chooses the configured key, or else the one that a Kafka server prefers.

    `chains` has the order in which Java lists the store. Raises UnusableStore if the configured alias is not in it.
    """
    buckets = _BUCKETS
    while len(chains) > buckets * _LOAD_FACTOR:
        buckets *= 2
    aliases = _ranked(chains, buckets)
    wanted = source.alias or aliases[0]
    chosen = wanted if wanted in chains else wanted.lower()
    if chosen not in chains:
        raise UnusableStore(
            f"it has no key with the alias {wanted!r:.100}",
            f"set {source.keys.alias} to one of {aliases!r:.500}",
        )
    return KeyChoice(chosen, {alias: chains[alias] for alias in aliases})


def _ranked(chains: Chains, buckets: int) -> list[str]:
    """Sorts aliases by key type, then in Java's HashMap order. A bad certificate raises ValueError or IndexError."""

    def rank(alias: str) -> tuple[int, int]:
        algorithm, _ = der.elements(der.certificate_fields(chains[alias][0])[_PUBLIC_KEY_FIELD].content)
        identifier, *_ = der.elements(algorithm.content)
        key_type, code = der.dotted(identifier.content), _hash_code(alias)
        return (*_KEY_TYPES, key_type).index(key_type), (code ^ code >> 16) % buckets

    return sorted(chains, key=rank)


def hashtable_order(aliases: Iterable[str]) -> list[str]:
    """Returns the aliases in the order in which Java lists a JKS store, which is that of a Hashtable.

    It lists the buckets from the last to the first, and within a bucket the newest entry first.
    """
    inserted, buckets = list[str](), 11

    def listed() -> list[str]:
        return sorted(inserted, key=lambda alias: (_hash_code(alias) & 0x7FFFFFFF) % buckets)[::-1]

    for alias in aliases:
        if len(inserted) >= int(buckets * _LOAD_FACTOR):
            inserted, buckets = listed(), 2 * buckets + 1
        inserted.append(alias)
    return listed()


def _hash_code(alias: str) -> int:
    code = 0
    for character in alias:
        code = (31 * code + ord(character)) & 0xFFFFFFFF
    return code
