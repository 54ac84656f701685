"""Finds out which quorum has *claimed* a cluster, that is, taken over its controller role in ZooKeeper for a migration,
and decides whether this quorum may claim it (pure).

Earlier attempts leave znodes behind: Kafka's own migration, incomplete, aborted or finished, or a quorum that is lost.
The driver calls `ownership_of` before each claim, and so do `plan`, `rehearse`, `run` and `status`. It compares the
znodes (`ClaimZnodes`) with this quorum's log (`LoggedClaims`).

Without an explicit order a quorum claims only a cluster that no quorum has claimed, once for each order to run, and one
that it has signed itself. To replace any other claim it needs an order with the name of exactly that state
(`ClaimZnodes.name`). Each claim raises /controller_epoch, and a working quorum updates /migration. So such an order is
valid for one claim only, and never replaces the claim of a working quorum.
"""

import enum
import hashlib
import uuid
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

import attrs

from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.ids import ZERO_UUID, uuid_from_text, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import MigrationState
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import (
    NO_KRAFT_EPOCH,
    ControllerZnode,
    MigrationZnode,
    decode_controller,
    decode_migration,
)
from quorate.zookeeper.znodes import Znode

CLAIM_PATHS: Final = (paths.CONTROLLER_EPOCH, paths.CONTROLLER, paths.MIGRATION)
"""The znodes of a claim."""
_FIRST_BIT: Final = 1 << 127


@attrs.frozen(kw_only=True)
class ClaimZnodes:
    """The three znodes of a claim, as read at one time. A field is None if its znode does not exist."""

    epoch: Znode | None
    controller: Znode | None
    migration: Znode | None

    @classmethod
    def of(cls, tree: Mapping[str, Znode]) -> ClaimZnodes:
        """Picks the claim's znodes from a whole tree."""
        epoch, controller, migration = (tree.get(path) for path in CLAIM_PATHS)
        return cls(epoch=epoch, controller=controller, migration=migration)

    @property
    def controller_content(self) -> ControllerZnode | None:
        """The decoded /controller, or None if it is missing or cannot be decoded."""
        return _read(self.controller, decode_controller)

    @property
    def migration_content(self) -> MigrationZnode | None:
        """The decoded /migration, or None if it is missing, undecodable or empty. Kafka's security tool creates an
        empty one (KAFKA-19480).
        """
        return _read(self.migration, decode_migration)

    @property
    def is_held(self) -> bool:
        """Whether a quorum has claimed /controller permanently; True also if it cannot be decoded."""
        holder = self.controller_content
        return self.controller is not None and (holder is None or holder.kraft_epoch != NO_KRAFT_EPOCH)

    @property
    def is_copied(self) -> bool:
        """Whether /migration says that a quorum has copied the metadata; True also if it cannot be decoded."""
        marker = self.migration_content
        return bool(_data(self.migration)) and (marker is None or marker.is_copied)

    @property
    def signature(self) -> uuid.UUID | None:
        """The id of the attempt that wrote /migration; Kafka's has none."""
        marker = self.migration_content
        try:
            return None if marker is None else uuid_from_text(str(marker.extra.get("attempt")))
        except ValueError:
            return None

    @property
    def finished(self) -> str | None:
        """The text in /migration about a finalized migration."""
        marker = self.migration_content
        value = None if marker is None else marker.extra.get("finished")
        return None if value is None else str(value)

    @property
    def name(self) -> uuid.UUID:
        """Identifies the exact state of the znodes; its text does not begin with "-"."""
        holder = _data(self.controller) if self.is_held else b""
        parts = (_data(self.epoch), holder, _data(self.migration))
        digest = hashlib.blake2b(b"\0".join(parts), digest_size=16).digest()
        return uuid.UUID(int=int.from_bytes(digest) & ~_FIRST_BIT)


def _data(node: Znode | None) -> bytes:
    return b"" if node is None else node.data or b""


def _read[T](node: Znode | None, decode: Callable[[bytes | None], T]) -> T | None:
    try:
        return decode(node.data) if node is not None and node.data else None
    except ZnodeFormatError:
        return None


@attrs.frozen(kw_only=True)
class LoggedClaims:
    """The claims in a quorum's log."""

    own: frozenset[uuid.UUID] = frozenset()
    """Its attempts, and the claims that it may replace."""
    has_claimed: bool = False
    """It has claimed the cluster for the current order: if the claim is missing, it was removed."""
    is_copied: bool = False
    voters: frozenset[int] = frozenset()
    unrecorded_since_ms: int | None = None
    """The time of an order without a claim in the log: earlier releases wrote no record for it, and signed /migration
    only after they had claimed /controller."""

    @classmethod
    def of(cls, image: MetadataImage, voters: Iterable[int]) -> LoggedClaims:
        """Reads the claims from the committed image."""
        order, claims = image.migration_order, image.migration_claims
        current = ZERO_UUID if order is None else order.attempt
        is_copied = image.migration in (MigrationState.MIGRATION, MigrationState.POST_MIGRATION)
        is_recorded = current in claims
        return cls(
            own=(claims | {current}) - {ZERO_UUID},
            has_claimed=is_copied or is_recorded,
            is_copied=is_copied,
            voters=frozenset(voters),
            unrecorded_since_ms=None if order is None or is_recorded else order.time_ms,
        )


class OwnershipState(enum.StrEnum):
    """The claim on the cluster, from this quorum's view."""

    FREE = "free"
    """No quorum has claimed it."""
    OURS = "ours"
    """This quorum has signed the claim, or was ordered to replace it."""
    GONE = "gone"
    """This quorum's claim was removed."""
    HALF_DONE = "half-done"
    """Another quorum has claimed /controller, and has copied nothing."""
    HELD = "held"
    """Another quorum has copied the metadata and claimed /controller. It may work, be lost, or be finalized by Kafka,
    which writes no sign of that."""
    GIVEN_UP = "given-up"
    """Another quorum has copied the metadata, and a broker may be the controller again."""
    FINISHED = "finished"
    """Another quorum has finalized its migration."""


@attrs.frozen(kw_only=True)
class Ownership:
    """Describes who has claimed the cluster in ZooKeeper, and what replacing that claim would cost."""

    standing: OwnershipState
    description: str
    """Describes the claim."""
    cost: str = ""
    """What is lost by replacing the claim, if that needs an order."""
    name: uuid.UUID
    """The name of the claim for such an order."""
    path: str = paths.MIGRATION
    is_signed: bool = False
    """Whether this quorum signed the claim, so that the Raft epoch in /controller is one of its own."""

    @property
    def may_claim(self) -> bool:
        """Whether this quorum may claim the cluster without another order."""
        return self.standing in (OwnershipState.FREE, OwnershipState.OURS)

    @property
    def remedy(self) -> str:
        """What to do; "" if this quorum may claim."""
        if self.may_claim:
            return ""
        if not self.cost:
            return "Run `quorate migrate run` again"
        command = f"`quorate migrate run --replace {uuid_to_text(self.name)}`"
        if self.standing is OwnershipState.GONE:
            return f"To claim it again, run {command}; to give it up, run `quorate migrate rollback`. {self.cost}"
        return (
            f"If that quorum works, use it instead of this one. If it is lost, stop it permanently and run {command}. "
            f"{self.cost}"
        )

    @property
    def issues(self) -> tuple[Finding, ...]:
        """The blocker of the copy; empty if this quorum may claim."""
        if self.may_claim:
            return ()
        return (
            Finding(
                category=Category.CLUSTER,
                severity=Severity.BLOCKER,
                code="leftover",
                path=self.path,
                message=self.description,
                remedy=self.remedy,
            ),
        )

    def document(self) -> dict[str, Any]:
        """Returns the claim's state as a JSON object."""
        return {
            "standing": self.standing.value,
            "name": uuid_to_text(self.name),
            "words": self.description,
            "what_to_do": self.remedy,
        }


def ownership_of(znodes: ClaimZnodes, logged: LoggedClaims = LoggedClaims()) -> Ownership:
    """Determines who owns the claim. `logged` is empty if there is no quorum."""
    name = znodes.name
    is_signed = znodes.signature in logged.own or _was_not_signed_yet(znodes, logged)
    if is_signed or name in logged.own:
        description = (
            "This quorum has claimed the cluster" if is_signed else "This quorum may claim the cluster"
        )
        return Ownership(
            standing=OwnershipState.OURS, description=description, name=name, is_signed=is_signed
        )
    if not znodes.is_held and not znodes.is_copied:
        if not logged.has_claimed:
            return Ownership(
                standing=OwnershipState.FREE, description="No quorum has claimed the cluster", name=name
            )
        description = "This quorum's claim was removed from ZooKeeper"
        cost = _RECLAIM_COST if logged.is_copied else ""
        return Ownership(standing=OwnershipState.GONE, description=description, cost=cost, name=name)
    state = _foreign_claim_state(znodes)
    return Ownership(
        standing=state,
        description=_describe_claim(znodes, state),
        cost=_RECLAIM_COST if logged.is_copied else _cost(znodes, state),
        name=name,
        path=paths.CONTROLLER if state is OwnershipState.HALF_DONE else paths.MIGRATION,
    )


def _was_not_signed_yet(znodes: ClaimZnodes, logged: LoggedClaims) -> bool:
    holder = znodes.controller_content
    return (
        logged.unrecorded_since_ms is not None
        and not logged.is_copied
        and not znodes.is_copied
        and znodes.signature is None
        and holder is not None
        and holder.kraft_epoch != NO_KRAFT_EPOCH
        and holder.broker_id in logged.voters
        and holder.timestamp_ms >= logged.unrecorded_since_ms
    )


def _foreign_claim_state(znodes: ClaimZnodes) -> OwnershipState:
    if znodes.finished is not None:
        return OwnershipState.FINISHED
    if not znodes.is_copied:
        return OwnershipState.HALF_DONE
    return OwnershipState.HELD if znodes.is_held else OwnershipState.GIVEN_UP


def _describe_claim(znodes: ClaimZnodes, state: OwnershipState) -> str:
    holder, marker = znodes.controller_content, znodes.migration_content
    holder_name = (
        "unknown controller"
        if holder is None
        else f"controller {holder.broker_id} (epoch {holder.kraft_epoch})"
    )
    if state is OwnershipState.HALF_DONE:
        return f"Another quorum's {holder_name} holds /controller, and has copied nothing"
    copied = "/migration cannot be read"
    if marker is not None:
        copied = (
            f"controller {marker.controller_id} of another quorum has copied the cluster, "
            f"up to offset {marker.offset}"
        )
    match state:
        case OwnershipState.FINISHED:
            return f"{copied}, and has finalized the migration: {znodes.finished}"
        case OwnershipState.GIVEN_UP:
            return f"{copied}; no quorum holds /controller any more"
        case _:
            return f"{copied}; {holder_name} holds /controller"


_RECLAIM_COST: Final = (
    "The claim makes ZooKeeper equal to this quorum's log: changes that others wrote there are lost."
)


def _cost(znodes: ClaimZnodes, state: OwnershipState) -> str:
    marker = znodes.migration_content
    after = "" if marker is None else f" after offset {marker.offset}"
    match state:
        case OwnershipState.HALF_DONE:
            return "Nothing is lost: ZooKeeper has all metadata."
        case OwnershipState.GIVEN_UP:
            return (
                f"ZooKeeper's metadata is used: changes that are only in that quorum's log{after} are lost."
            )
        case OwnershipState.FINISHED:
            return "ZooKeeper's metadata dates from the finalization: all later changes are lost."
        case _:
            return (
                f"Changes in that quorum's log{after} are lost, including all since a finalization. "
                "Its brokers in KRaft mode must start in ZooKeeper mode."
            )
