"""Keeps a new quorum from getting another release than its controllers name, because its levels cannot be lowered.

The first leader writes the levels that its own directory was formatted with, and any voter may be that leader. So a
controller takes no part in the first election while its directory contradicts quorate.bootstrap.release.version, or
the directory of another voter. Once a peer has had a leader, neither matters.

`raft.bootstrap.machine` makes that comparison for the controllers that choose their initial voters at the first
start. `InitialVoterCheck` makes it for a directory that already has them, as after `--standalone` or
`--initial-controllers`. Such a quorum needs only a majority, so the check ignores a voter that has never
responded. Each controller listens before it asks, so of two that reach each other, at least one sees the other.
"""

from collections.abc import Iterable
from typing import Final

import attrs

from quorate.controller.config import RELEASE_KEY, ControllerConfig
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import FIRST_OFFSET, NodeId, ReplicaKey
from quorate.metadata.records import FeatureLevelRecord
from quorate.metadata.records.declare import DataRecord
from quorate.metadata.records.features import DEFAULT_METADATA_VERSION, METADATA_VERSION, describe_level
from quorate.network.addresses import Address
from quorate.raft.bootstrap.machine import Answers, Query, Wait, level_difference
from quorate.raft.bootstrap.remedies import SAME_RELEASE, format_again
from quorate.raft.bootstrap.reports import Report, State
from quorate.raft.core.election_state import NOT_BEGUN
from quorate.raft.core.voters import VoterSet
from quorate.raft.log.directory import describe_directory, read_bootstrap
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.quorum_state_file import QuorumStateFile

FORMAT_WITH_RELEASE: Final = format_again(
    SAME_RELEASE, "without --release-version (for --initial-controllers, generate new directory ids)"
)


def first_level(config: ControllerConfig, bootstrap: Iterable[DataRecord]) -> int:
    """Returns the metadata.version that a directory with these first records gives a new quorum.

    It is 0 for a migration from ZooKeeper, whose level does not depend on the directory.
    """
    if config.migration_enabled:
        return 0
    levels = {
        record.name: record.feature_level for record in bootstrap if isinstance(record, FeatureLevelRecord)
    }
    return levels.get(METADATA_VERSION, DEFAULT_METADATA_VERSION)


def formatted_level(config: ControllerConfig) -> int:
    """Returns the `first_level` of the controller's formatted directory."""
    return first_level(config, read_bootstrap(RealFiles(), config.metadata_log_dir))


def release_conflict(config: ControllerConfig, level: int) -> str | None:
    """Returns how the configuration contradicts the directory's level, as a phrase that follows the node's name."""
    if not level or not config.bootstrap_release or config.bootstrap_release == level:
        return None
    return (
        f"was formatted with metadata.version {describe_level(level)}, but its {RELEASE_KEY} means "
        f"{describe_level(config.bootstrap_release)}"
    )


@attrs.define(kw_only=True)
class InitialVoterCheck:
    """Decides whether an initial voter that has never seen a leader may take part in an election."""

    own: Report
    conflict: str | None
    """The `release_conflict` of this controller."""
    peers: tuple[Address, ...]
    """The addresses of the other initial voters."""
    voters: VoterSet
    """A process at such an address can lead only if it has the voter's directory."""
    servers: tuple[Address, ...] = ()
    """Further addresses at which the quorum may exist, if its voters have changed."""
    _reports: dict[Address, Report] = attrs.field(factory=dict, init=False)
    _may_exist: bool = attrs.field(default=False, init=False)

    @property
    def addresses(self) -> tuple[Address, ...]:
        return tuple(dict.fromkeys([*self.peers, *(self.servers if self.conflict else ())]))

    def on_query(self, _query: Query) -> Report:
        return self.own

    def on_answers(self, answers: Answers) -> None:
        """Keeps each peer's last report. Otherwise the others would start as soon as the one that differs stops."""
        for address, answer in answers.items():
            if isinstance(answer, str):
                continue
            if answer.node_id >= 0:
                self._reports[address] = answer
            # A Kafka controller does not say whether it has had a leader.
            if answer.begun_quorum == self.own.quorum_name or answer.state is State.KAFKA:
                self._may_exist = True

    def decide(self) -> Wait | None:
        """Returns why the controller must wait, or None if it may start."""
        if self._may_exist:
            return None
        own = self.own
        objections = [f"this controller {self.conflict}"] if self.conflict else []
        objections += [
            f"controller {report.node_id} at {address} "
            + level_difference(report.metadata_version, own.metadata_version)
            for address in self.peers
            if (report := self._reports.get(address))
            and self.voters.contains(ReplicaKey(NodeId(report.node_id), report.directory_id))
            and report.metadata_version not in (0, own.metadata_version)
        ]
        return Wait("; ".join(objections), FORMAT_WITH_RELEASE) if objections else None


def initial_voter_check(config: ControllerConfig) -> InitialVoterCheck | None:
    """Returns the check for this controller's directory, or None if it cannot decide a quorum's levels."""
    path = config.metadata_log_dir
    try:
        if QuorumStateFile(RealFiles(), path).read().log_began_ms != NOT_BEGUN:
            return None
        info, level = describe_directory(path), formatted_level(config)
    except StorageRefused:
        return None  # opening the directory reports it
    meta, listener = info.meta, config.controller_listener_names[0]
    is_new = info.log.end.offset == FIRST_OFFSET and meta.recovery_id is None
    is_own = meta.node_id == config.node_id and config.cluster_id in (None, meta.cluster_id)
    if not (is_new and is_own and level):
        return None
    endpoints = (info.voters.endpoint(id, listener) for id in info.voters.ids if id != meta.node_id)
    own = Report(
        state=State.VETO,
        node_id=meta.node_id,
        directory_id=meta.directory_id,
        quorum_name=meta.cluster_id,
        reason="is an initial voter that has not started yet; if that lasts, read its log",
        metadata_version=config.bootstrap_release or level,  # with a conflict, it takes no part at `level`
    )
    return InitialVoterCheck(
        own=own,
        conflict=release_conflict(config, level),
        peers=tuple(Address(endpoint.host, endpoint.port) for endpoint in endpoints if endpoint),
        voters=info.voters,
        servers=tuple(config.bootstrap_servers),
    )
