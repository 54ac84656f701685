"""The znodes of earlier attempts: their owner, and the reported remedy."""

import uuid

import attrs
import pytest

from quorate.controller.migration.ownership import ClaimZnodes, LoggedClaims, OwnershipState, ownership_of
from quorate.metadata.ids import uuid_from_text, uuid_to_text
from quorate.zookeeper.kafka_znodes.nodes import (
    ControllerZnode,
    MigrationZnode,
    encode_controller,
    encode_migration,
)
from quorate.zookeeper.znodes import Stat, Znode

S = OwnershipState
OURS, THEIRS = uuid.UUID(int=1 << 64), uuid.UUID(int=2 << 64)


def node(path: str, data: bytes | None) -> Znode:
    return Znode(path=path, data=data, stat=Stat(*[0] * 11))


def controller_znode(epoch: int, node_id: int = 3000, at_ms: int = 50) -> bytes:
    return encode_controller(ControllerZnode(broker_id=node_id, timestamp_ms=at_ms, kraft_epoch=epoch))


def migration_znode(offset: int, attempt: uuid.UUID | None = None, **extra: str) -> bytes:
    signed = {} if attempt is None else {"cluster_id": "c", "attempt": uuid_to_text(attempt)}
    written = MigrationZnode(
        controller_id=3000, controller_epoch=6, offset=offset, epoch=6, extra=signed | extra
    )
    return encode_migration(written)


def found(controller: bytes | None, migration: bytes | None, epoch: bytes = b"7") -> ClaimZnodes:
    return ClaimZnodes(
        epoch=node("/controller_epoch", epoch),
        controller=None if controller is None else node("/controller", controller),
        migration=None if migration is None else node("/migration", migration),
    )


BROKER, QUORUM = controller_znode(-1, 1), controller_znode(6)
COPIED = LoggedClaims(own=frozenset({OURS}), has_claimed=True, is_copied=True)
CLAIMED = LoggedClaims(own=frozenset({OURS}), has_claimed=True)


@pytest.mark.parametrize(
    ("what", "there", "standing", "cost"),
    [
        ("nothing", found(BROKER, None), S.FREE, ""),
        ("no controller at the moment", found(None, None), S.FREE, ""),
        ("the security tool's empty znode", found(BROKER, b""), S.FREE, ""),
        ("Kafka's, and never begun", found(BROKER, migration_znode(-1)), S.FREE, ""),
        ("Kafka's, half done", found(QUORUM, migration_znode(-1)), S.HALF_DONE, "Nothing is lost"),
        (
            "Kafka's, under way or finished",
            found(QUORUM, migration_znode(812)),
            S.HELD,
            "after offset 812 are lost",
        ),
        (
            "Kafka's, aborted by hand",
            found(BROKER, migration_znode(812)),
            S.GIVEN_UP,
            "ZooKeeper's metadata is used",
        ),
        ("/migration deleted, /controller forgotten", found(QUORUM, None), S.HALF_DONE, "Nothing is lost"),
        (
            "a lost quorum's, half done",
            found(QUORUM, migration_znode(-1, THEIRS)),
            S.HALF_DONE,
            "Nothing is lost",
        ),
        ("a lost quorum's", found(QUORUM, migration_znode(812, THEIRS)), S.HELD, "after offset 812 are lost"),
        (
            "a lost quorum's, finished",
            found(QUORUM, migration_znode(812, THEIRS, finished="at 812")),
            S.FINISHED,
            "all later changes",
        ),
        ("unreadable", found(b"{", b"{"), S.HELD, "are lost"),
    ],
)
def test_each_leftover_claim_is_reported_with_its_remedy_and_cost(
    what: str, there: ClaimZnodes, standing: OwnershipState, cost: str
) -> None:
    """For a quorum that has claimed nothing yet, and without a quorum."""
    for known in (LoggedClaims(), LoggedClaims(own=frozenset({OURS}))):
        ownership = ownership_of(there, known)
        assert ownership.standing is standing, what
        assert ownership.may_claim is (standing is S.FREE)
        assert bool(ownership.issues) is not ownership.may_claim
        assert cost in ownership.remedy
        if not ownership.may_claim:
            assert f"`quorate migrate run --replace {uuid_to_text(there.name)}`" in ownership.remedy


@pytest.mark.parametrize(
    ("there", "known", "standing"),
    [
        (found(QUORUM, migration_znode(812, OURS)), COPIED, S.OURS),
        (found(QUORUM, migration_znode(-1, OURS)), CLAIMED, S.OURS),
        (found(BROKER, None), COPIED, S.GONE),
        (found(BROKER, None), CLAIMED, S.GONE),
        (found(QUORUM, migration_znode(812, THEIRS)), COPIED, S.HELD),
        (found(QUORUM, migration_znode(812)), COPIED, S.HELD),
    ],
)
def test_quorum_may_renew_only_a_claim_that_it_signed(
    there: ClaimZnodes, known: LoggedClaims, standing: OwnershipState
) -> None:
    ownership = ownership_of(there, known)
    assert ownership.standing is standing
    assert ownership.may_claim is (standing is S.OURS)
    if known.is_copied and not ownership.may_claim:
        assert "equal to this quorum's log" in ownership.remedy


def test_order_to_replace_is_valid_only_for_the_named_claim() -> None:
    there = found(QUORUM, migration_znode(812, THEIRS))
    allowed = attrs.evolve(COPIED, own=frozenset({OURS, there.name}))
    assert ownership_of(there, allowed).may_claim

    for later in (
        found(QUORUM, migration_znode(813, THEIRS)),  # the quorum is still writing
        found(controller_znode(7, 3001), migration_znode(812, THEIRS)),
        found(QUORUM, migration_znode(812, THEIRS), epoch=b"8"),
    ):
        assert not ownership_of(later, allowed).may_claim


def test_unsigned_claim_of_an_earlier_release_is_recognized() -> None:
    """That release signed in a second step, and wrote no record of the claim."""
    known = LoggedClaims(own=frozenset({OURS}), voters=frozenset({3000}), unrecorded_since_ms=40)
    assert ownership_of(found(QUORUM, None), known).standing is S.OURS
    assert ownership_of(found(controller_znode(6, at_ms=39), None), known).standing is S.HALF_DONE, (
        "from before the order"
    )
    assert ownership_of(found(controller_znode(6, 3007), None), known).standing is S.HALF_DONE, (
        "no voter of this quorum"
    )
    assert ownership_of(found(QUORUM, migration_znode(-1, THEIRS)), known).standing is S.HALF_DONE


def test_claim_name_never_starts_with_a_dash() -> None:
    for number in range(200):
        text = uuid_to_text(found(BROKER, None, str(number).encode()).name)
        assert not text.startswith("-")
        assert uuid_from_text(text)
