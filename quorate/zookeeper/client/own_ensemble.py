"""Distinguishes a client's ensemble from another one at its addresses, and decides when to switch (pure).

ZooKeeper's protocol has no cluster id. A server counts as foreign if its zxid is below one that the client has
seen, or if it shares no member with the client's ensemble. A recovery may replace all members too, but its zxids rise.

| the other addresses have | a server with other members is joined | a server with a lower zxid is joined |
|---|---|---|
| only foreign servers | at once | at once |
| no server | after `RECOVERY_WAIT_S` | after `RESTART_WAIT_S` |
| a server that does not serve | after `RECOVERY_WAIT_S` | after `RESTART_WAIT_S`, if most are foreign |
"""

import enum
import re
from collections.abc import Collection
from typing import Final, NamedTuple

RECOVERY_WAIT_S: Final = 15.0
RESTART_WAIT_S: Final = 60.0
_MEMBER: Final = re.compile(rb"^server\.\d+=((?:\[.*?\]|[^:\n]*):\d+)", re.MULTILINE)
_WILDCARD: Final = re.compile(rb"(0\.0\.0\.0|\[[0:]+\]):")
"""A wildcard address, which identifies no ensemble: any member may list itself that way."""

Server = tuple[str, str, int]
"""A server's host name, IP address and port."""


class OnLowerZxid(enum.Enum):
    """What a client does when only servers with lower zxids are left."""

    WAIT = "it keeps trying to resume its session, as Apache's client does"
    FOLLOW = "it opens a new session, and warns"
    FAIL = "it gives up permanently"


class ProbeOutcome(enum.Enum):
    """What a connection attempt found at a server's address."""

    OWN = "belongs to the ensemble"
    NO_SERVER = "accepts no connection"
    NOT_SERVING = "gives no session"
    OTHER_MEMBERS = "shares no member with the ensemble of this client"
    OTHER_CREDENTIALS = "rejects the credentials of this client"
    LOWER_ZXID = "has a zxid below one that this client has seen"


FOREIGN_ENSEMBLE: Final = frozenset(
    {ProbeOutcome.OTHER_MEMBERS, ProbeOutcome.OTHER_CREDENTIALS, ProbeOutcome.LOWER_ZXID}
)


class EnsembleFingerprint(NamedTuple):
    """The evidence that identifies an ensemble: its zxid and its members."""

    zxid: int
    members: frozenset[bytes]
    """The members' addresses; empty if they are unknown."""


def members_in(config: bytes | None, server: Server) -> frozenset[bytes]:
    """Parses the members in /zookeeper/config. A standalone server lists none, so its name and port are used."""
    name, _, port = server
    members = _MEMBER.findall(config or b"")
    if len(members) != 2:  # of two members, each may name only the other
        members = [member for member in members if not _WILDCARD.match(member)]
    return frozenset(members or [f"{name}:{port}".encode()])


def compare(
    own: EnsembleFingerprint, seen: EnsembleFingerprint, previous: ProbeOutcome | None
) -> ProbeOutcome:
    """Decides whether a server belongs to the client's ensemble.

    `previous` is the last result at that address. A foreign ensemble whose zxid has since caught up still does not
    count as a recovery.
    """
    if seen.zxid < own.zxid:
        return ProbeOutcome.LOWER_ZXID
    if own.members and seen.members and own.members.isdisjoint(seen.members):
        return ProbeOutcome.LOWER_ZXID if previous is ProbeOutcome.LOWER_ZXID else ProbeOutcome.OTHER_MEMBERS
    return ProbeOutcome.OWN


def is_own_ensemble_gone(
    foreign_outcome: ProbeOutcome, findings: Collection[ProbeOutcome | None], waited_s: float
) -> bool:
    """Whether the client should give up its ensemble, by the table in the module docstring.

    `findings` has one entry for each address, which is None if it has not been tried in this outage.
    """
    foreign_count = sum(finding in FOREIGN_ENSEMBLE for finding in findings)
    if foreign_count == len(findings):
        return True
    if None in findings or ProbeOutcome.OWN in findings:
        return False
    if foreign_outcome is not ProbeOutcome.LOWER_ZXID:
        return waited_s >= RECOVERY_WAIT_S
    may_lack_quorum = ProbeOutcome.NOT_SERVING in findings and 2 * foreign_count <= len(findings)
    return waited_s >= RESTART_WAIT_S and not may_lack_quorum
