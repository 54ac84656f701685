"""Raft's cluster-wide safety properties, checked after every event.

The core's own invariants cover a single replica. This module compares replicas with each other and with their
disks. It counts majorities, votes and commits independently of the core.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from quorate.metadata.errors import check
from quorate.metadata.ids import FIRST_OFFSET, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.effects import Effects
from quorate.raft.core.events import Token
from quorate.raft.core.invariants import Summary
from quorate.raft.core.messages import Response, VoteRequest, VoteResponse
from quorate.raft.core.transitions import RoleName
from quorate.sim.disk import Disk
from quorate.sim.images import ImageInvariants
from quorate.sim.machine import Digest, Machine
from quorate.sim.members import Members, Voters, majority_of, may_lead, voters_on
from quorate.sim.network import Network
from quorate.sim.node import SimNode
lazy from quorate.server.kafka_brokers.fetch import in_kafka_format


def _are_equal(batch: RecordBatch, other: RecordBatch) -> bool:
    """Tells whether two batches have the same bytes.

    If only one is in Kafka's record format, the other is converted.
    """
    if batch is other or batch.data == other.data:
        return True
    if batch.wraps_kafka_batch == other.wraps_kafka_batch:
        return False
    return in_kafka_format(batch) == in_kafka_format(other)


class RaftInvariants:
    """Records all leaders, votes and commits, and checks new ones against them."""

    def __init__(self, voters: Sequence[ReplicaKey], network: Network, marks: Counter[str]) -> None:
        self.by_consequences_only = False
        """Skips comparing cores with disks, so that a planted bug must show in the cluster's behaviour."""
        self.members = Members(voters, marks)
        self.committed: dict[Offset, RecordBatch] = {}
        """Every batch that any node has committed, by base offset."""
        self._committed_in: dict[Offset, Epoch] = {}
        """The leader epoch in which each batch was first committed."""
        self.committed_end = FIRST_OFFSET
        self._epoch_at: dict[Offset, Epoch] = {FIRST_OFFSET: Epoch(0)}
        """The epoch at each committed batch's end offset. These are the valid snapshot ids."""
        self._digests: dict[Offset, Digest] = {}
        self._leaders: dict[Epoch, tuple[NodeId, int]] = {}
        self._votes: dict[tuple[ReplicaKey, Epoch], ReplicaKey] = {}
        self._lost_disks: dict[ReplicaKey, Disk] = {}
        self._is_static = all(key.directory_id is None for key in voters)
        self._voters_seen: dict[SimNode, tuple[object, object]] = {}
        self.images: ImageInvariants | None = None
        """None in a bare quorum."""
        self.kafka_replicas: set[ReplicaKey] = set()
        """The replicas that behave like Apache Kafka's."""
        self.check_image_for_kafka: Callable[[MetadataImage], None] = lambda image: None
        """Checks each committed image while a Kafka controller could become the leader."""
        self._network = network
        self._marks = marks

    def is_voter(self, key: ReplicaKey) -> bool:
        """Whether the committed voter set lists the replica."""
        return key in self.members.voters

    def _nodes(self) -> list[SimNode]:
        """Returns the nodes of this quorum."""
        return [node for node in self._network.nodes.values() if node.safety_checks is self]

    def _voters_of(self, node: SimNode) -> Voters:
        return self.members.voters if node.config.static_voters else voters_on(node.disk)[1]

    # ---- steps -------------------------------------------------------------------------------------------

    def on_step(self, node: SimNode, before: Summary | None, after: Summary, effects: Effects) -> None:
        was = None if before is None else (before.role, before.election.epoch)
        role, epoch = after.role, after.election.epoch
        if was != (role, epoch):
            self._marks[f"becomes {role.value}"] += 1
        if effects.truncate_to is not None:
            self._marks["truncation"] += 1
            if not node.options.is_mixed:  # Kafka's leader serves observers uncommitted records
                self.members.on_truncate(node, effects.truncate_to)
        if effects.install_snapshot is not None:
            self._marks["snapshot installed"] += 1
            check(role is RoleName.FOLLOWER, f"{node.name} loads a snapshot as {role.value}")
            self.check_committed_point(effects.install_snapshot)
        if effects.append and after.election.leader_id == node.id:
            committed_end, newest = self.committed_end, self._epoch_at[self.committed_end]
            if effects.committed is not None and effects.committed > committed_end:
                committed_end, newest = effects.committed, epoch  # a leader commits only in its own epoch
            self.members.on_append(node, effects.append, committed_end, newest)

    def on_elected(self, node: SimNode, epoch: Epoch) -> None:
        """Checks election safety and leader completeness (Raft paper, 5.2 and 5.4).

        Leadership counts once it is on disk. A leader that crashes earlier has sent nothing and may win the
        epoch again.
        """
        self._check_single_leader(node, epoch)
        voters, own_key = self._voters_of(node), node.voter_key
        check(own_key in voters or may_lead(own_key, node.disk), f"{node.name} leads and is not a voter")
        self.members.ever.add(own_key)  # it may have to truncate its own records
        votes = [key for key in voters if key == own_key or self._votes.get((key, epoch)) == node.key]
        check(
            len(votes) >= majority_of(voters),
            f"{node.name} leads epoch {epoch} with the votes of {sorted(key.id for key in votes)}, "
            f"a majority is {majority_of(voters)}",
        )
        for base, batch in self.committed.items():
            # Delayed votes can elect a leader of a past epoch. It need not have what later epochs committed.
            if self._committed_in[base] < epoch:
                check(
                    self._in_log(node.disk, batch),
                    f"{node.name} leads epoch {epoch} without {self._name(batch)}",
                )

    def _check_single_leader(self, node: SimNode, epoch: Epoch) -> None:
        earlier = self._leaders.setdefault(epoch, (node.id, node.incarnation))
        check(
            earlier == (node.id, node.incarnation),
            f"epoch {epoch} is led twice: by n{earlier[0]} in incarnation {earlier[1]}, "
            f"by {node.name} in incarnation {node.incarnation}",
        )

    @staticmethod
    def _in_log(disk: Disk, batch: RecordBatch) -> bool:
        """Whether the log contains the batch, flushed or not."""
        log = disk.log
        if batch.end_offset <= log.start:
            return True  # in a snapshot, which `check_committed_point` and the digests check
        stored_batch = log.at(batch.base_offset)
        return stored_batch is not None and _are_equal(stored_batch, batch)

    @staticmethod
    def _name(batch: RecordBatch) -> str:
        return f"records {batch.base_offset}..{batch.end_offset - 1} of epoch {batch.epoch}"

    # ---- commits -----------------------------------------------------------------------------------------

    def on_committed(self, node: SimNode, batches: Sequence[RecordBatch]) -> None:
        """Checks state machine safety, and that a majority has flushed the batches (5.3, 5.4.3).

        A leader counts replicas only for records of its own epoch (5.4.2, figure 8).
        """
        if node.core.leads:
            last, epoch = batches[-1], node.core.election.epoch
            check(
                last.epoch == epoch,
                f"{node.name} leads epoch {epoch} and commits {self._name(last)} by counting",
            )
        for batch in batches:
            committed_batch = self.committed.get(batch.base_offset)
            if committed_batch is None:
                self._record_commit(node, batch)
            else:
                same = _are_equal(committed_batch, batch)
                check(same, f"{node.name} committed something other than {self._name(committed_batch)}")

    def _record_commit(self, node: SimNode, batch: RecordBatch) -> None:
        holders = {key for key in self.members.ever if self._on_disk_of(key, batch)}
        check(
            any(
                len(holders & voters) >= majority_of(voters)
                for voters in self._possible_voter_sets(node, batch)
            ),
            f"{node.name} calls {self._name(batch)} committed; they are on the disks of "
            f"{sorted(key.id for key in holders)}, which is not a majority",
        )
        if batch.is_control:
            self.members.on_committed(batch)
        self.committed[batch.base_offset] = batch
        self._committed_in[batch.base_offset] = node.core.election.epoch
        self.committed_end = batch.end_offset
        self._epoch_at[batch.end_offset] = batch.epoch
        if self.images is not None:
            self.images.on_extended(batch)
            electable = self.members.voters - self.members.lost
            if self._is_static or not self.kafka_replicas.isdisjoint(electable):
                self.check_image_for_kafka(self.images.image)

    def _possible_voter_sets(self, node: SimNode, batch: RecordBatch) -> Iterator[Voters]:
        """Yields the voter sets whose majority may have committed the batch.

        A leader uses the last set in its log. A follower may learn of the commit after that leader has
        crashed or changed the set, so the set of any node with the batch is accepted.
        """
        yield self._voters_of(node)
        if not node.core.leads:
            for other in self._nodes():
                if self._in_log(other.disk, batch):
                    yield self._voters_of(other)

    def _on_disk_of(self, key: ReplicaKey, batch: RecordBatch) -> bool:
        disks = [disk for lost_key, disk in self._lost_disks.items() if key.matches(lost_key)]
        if key not in self._lost_disks:
            disks.append(next(node.disk for node in self._nodes() if node.voter_key == key))
        return any(batch.end_offset <= disk.log.flushed_end and self._in_log(disk, batch) for disk in disks)

    def on_applied(self, node: SimNode, high_watermark: Offset | None) -> None:
        """Checks that equal offsets give equal states. `images` does this for metadata images.

        `high_watermark`: what the state machine must have reached; None while the replica has work left.
        """
        machine = node.machine
        check(
            high_watermark in (None, machine.applied),
            f"{node.name} applied all below {machine.applied}, not up to {high_watermark}",
        )
        if not isinstance(machine, Machine):
            return
        applied, digest = machine.at, machine.digest
        self.check_committed_point(applied)
        first_digest = self._digests.setdefault(applied.offset, digest)
        check(first_digest == digest, f"{node.name} has another state at {applied} than another node had")

    def on_snapshot_batch(self, node: SimNode, batch: RecordBatch, max_bytes: int) -> None:
        """Checks the size of a snapshot batch. Only a single record may exceed the limit."""
        check(
            batch.is_control or batch.record_count == 1 or len(batch.payload) <= max_bytes,
            f"{node.name} writes a snapshot batch of {len(batch.payload)} bytes, above the limit of {max_bytes}",
        )

    def check_committed_point(self, point: OffsetAndEpoch) -> None:
        """Checks that the offset and epoch are the end of a committed batch."""
        check(self._epoch_at.get(point.offset) == point.epoch, f"{point} is not the end of a committed batch")

    # ---- votes -------------------------------------------------------------------------------------------

    def on_response(self, node: SimNode, token: Token, response: Response) -> None:
        """Checks that a replica votes once per epoch, across restarts (5.2)."""
        call = self._network.calls.get(token)
        if call is None or not isinstance(response, VoteResponse) or not response.granted:
            return
        request = call.request
        if isinstance(request, VoteRequest) and not request.pre_vote:
            first = self._votes.setdefault((node.voter_key, request.epoch), request.candidate)
            check(
                first == request.candidate,
                f"{node.name} votes for {request.candidate.id} in epoch {request.epoch}, as it did for {first.id}",
            )

    def on_disk_lost(self, key: ReplicaKey, disk: Disk) -> None:
        """Keeps counting a lost disk's records: their acknowledgement may still be in flight."""
        self._lost_disks.setdefault(key, disk)  # corruption may have registered it already
        self.members.lost.add(key)

    # ---- disks -------------------------------------------------------------------------------------------

    def _on_voters(self, node: SimNode) -> None:
        """Checks that the core uses the last voter set in its log, committed or not."""
        control = node.disk.log.summary().control
        last_checked = self._voters_seen.get(node)
        if last_checked is None or last_checked[0] is not node.core.voters or last_checked[1] != control:
            self._voters_seen[node] = (node.core.voters, control)
            believed = frozenset(node.core.voters.keys.values())
            on_disk = self._voters_of(node)
            check(
                believed == on_disk,
                f"{node.name} uses {sorted(key.id for key in believed)} as the voters, its log says "
                f"{sorted(key.id for key in on_disk)}",
            )

    def on_disk(self, node: SimNode) -> None:
        """Checks that the core's view of its disk matches the disk."""
        core, disk = node.core, node.disk
        if core.leads:
            self._check_single_leader(node, core.election.epoch)
        if self.by_consequences_only:
            return
        summary = disk.log.summary()
        check(core.election == disk.election, f"{node.name}: {core.election} is not on its disk")
        check(
            core.log.end == summary.end,
            f"{node.name} assumes the log end {core.log.end}, but its log ends at {summary.end}",
        )
        self._on_voters(node)
        check(core.log.start >= summary.start, f"{node.name} has lost the beginning of its log")
        if core.config.durable:
            check(
                core.log.flushed_end <= disk.log.flushed_end,
                f"{node.name} believes all below {core.log.flushed_end} flushed; "
                f"it is only up to {disk.log.flushed_end}",
            )
