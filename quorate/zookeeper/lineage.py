"""Creates and compares the cluster ids of recovered or restored ensembles, which show what they replace (pure).

This is a stored format:

    family 5 bytes · generation 5 bytes · random 3 bytes · checksum 3 bytes

An ensemble that began empty, or with an import, has a random id. Its first bytes name a new family, and its generation
is 0, which shows in the wrong checksum. A successor keeps the family. Its generation is the time of its creation, so
that two restores of one backup have an order too, and is above that of its source whatever the clock says.

The id carries this because every release stores it, copies it to joining members and to backups, and tells it to peers.
"""

import hashlib
import random
import uuid
from typing import Final, NamedTuple

from quorate.metadata.ids import random_uuid, uuid_from_text, uuid_to_text

_FAMILY_BYTES: Final = 5
_GENERATION_BYTES: Final = 5
_RANDOM_BYTES: Final = 3
_CHECKSUM_BYTES: Final = 3
_GENERATION_MS: Final = 100
_LAST_GENERATION: Final = (1 << 8 * _GENERATION_BYTES) - 1
"""The highest generation, which the clock reaches after the year 5000."""


class _Lineage(NamedTuple):
    family: bytes
    generation: int


def successor_id(source_id: str, now_ms: int, rng: random.Random) -> str:
    """Returns the id of an ensemble that continues a copy. If `source_id` is no id, it begins a new family."""
    source = _lineage(source_id) or _Lineage(random_uuid(rng).bytes[:_FAMILY_BYTES], 0)
    generation = min(max(source.generation + 1, now_ms // _GENERATION_MS), _LAST_GENERATION)
    body = source.family + generation.to_bytes(_GENERATION_BYTES) + rng.randbytes(_RANDOM_BYTES)
    return uuid_to_text(uuid.UUID(bytes=body + _checksum(body)))


def replaces(cluster_id: str, other_id: str) -> bool:
    """Whether the first ensemble is a successor of the other one."""
    lineage, other = _lineage(cluster_id), _lineage(other_id)
    if lineage is None or other is None:
        return False
    return lineage.family == other.family and lineage.generation > other.generation


def are_related(cluster_id: str, other_id: str) -> bool:
    """Whether both ensembles are the same, or descend from the same one."""
    first, second = _lineage(cluster_id), _lineage(other_id)
    if first is None or second is None:
        return cluster_id == other_id
    return first.family == second.family


def is_successor(cluster_id: str) -> bool:
    """Whether a recovery or a restore has created this ensemble. Those of release 0.3 are not recognized."""
    lineage = _lineage(cluster_id)
    return lineage is not None and lineage.generation > 0


def _lineage(cluster_id: str) -> _Lineage | None:
    try:
        raw = uuid_from_text(cluster_id).bytes
    except ValueError:
        return None
    family, body = raw[:_FAMILY_BYTES], raw[:-_CHECKSUM_BYTES]
    if raw != body + _checksum(body):
        return _Lineage(family, 0)
    return _Lineage(family, int.from_bytes(body[_FAMILY_BYTES:-_RANDOM_BYTES]))


def _checksum(body: bytes) -> bytes:
    return hashlib.sha256(body).digest()[:_CHECKSUM_BYTES]
