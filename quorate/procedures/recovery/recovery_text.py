"""Formats the output of `quorate storage recover` as text and JSON: which log was chosen and why, which records and
topics would be lost, and the quorum that was created.
"""

from collections.abc import Iterable
from typing import Any, Final

from quorate.admin.text.record_text import time_text
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.disks.metadata_logs.diff import log_range_text
from quorate.metadata.ids import NodeId, ReplicaKey, uuid_to_text
from quorate.metadata.printable import Lines, concatenated
from quorate.procedures.backups.tree_backup import TreeSummary
from quorate.procedures.recovery.attempts import is_later
from quorate.procedures.recovery.initial_metadata import InitialMetadata
from quorate.procedures.recovery.recover import Choice, Comparison
from quorate.procedures.recovery.recovered_controller import NewVoter, Recovered
from quorate.procedures.recovery.restore import LOST_SINCE
from quorate.procedures.recovery.sources import most_up_to_date
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import DirectoryInfo

_MAX_TOPIC_NAMES: Final = 20
_OLD_LOG_MS: Final = 3_600_000


def choice_document(choice: Choice, *, dry_run: bool, done: Recovered | None) -> dict[str, Any]:
    return {
        "dry_run": dry_run,
        "cluster_id": choice.info.meta.cluster_id,
        "chosen": str(choice.chosen.directory),
        "reason": _reason(choice),
        "shown": [source.document() for source in choice.sources],
        "comparisons": [compared.document() for compared in choice.comparisons],
        "would_be_stray": choice.stray,
        "kafka_brokers": [
            {
                "id": broker.id,
                "listeners": [f"{listener.host}:{listener.port}" for listener in broker.listeners],
            }
            for broker in choice.data_brokers
        ],
        "image_digest": choice.digest.hex(),
        "epoch": choice.epoch,
        "voter": choice.info.meta.node_id,
        **({} if choice.tree is None else {"tree": TreeSummary.of(choice.tree).document()}),
        "recovery_id": None if done is None else uuid_to_text(done.record.recovery_id),
        "directory": None if done is None else str(done.directory),
        "old_directory": None if done is None else str(done.aside or choice.chosen.directory),
    }


def choice_lines(choice: Choice) -> list[str | Table]:
    """The report, before anything is changed."""
    rows = [
        (
            "chosen" if source is choice.chosen else "",
            None if source.salvage is None else source.salvage.info.meta.node_id,
            source.role if source.problem is None or source.is_controller else None,
            None if source.info is None else source.info.log.end.epoch,
            None if source.info is None else source.info.log.end.offset,
            None if source.info is None or source.is_kafka else source.info.log.flushed_to,
            str(source.directory),
        )
        for source in choice.sources
    ]
    lines: list[str | Table] = [
        f"Cluster {choice.info.meta.cluster_id or 'unknown'}: {plural(len(rows), 'source')} read.",
        Table(("", "NODE", "ROLE", "LAST EPOCH", "LOG END", "FLUSHED TO", "SOURCE"), rows),
    ]
    for source in choice.sources:
        if source.problem is not None:
            lines.append(
                concatenated(
                    f"UNREADABLE: {source.directory}: {source.problem.what}. ", Lines(source.problem.why)
                )
            )
        lines += [f"Note on {source.directory}: {text}" for text in source.findings()]
        if source.is_set_aside:
            lines.append(
                f"Note on {source.directory}: an earlier command has moved this log out of its directory"
            )
        if source.attempt is not None:
            lines.append(
                f"Note on {source.directory}: this attempt never served, so it ranks as its source: "
                ""
                f"{source.history_end}"
            )
    contents = (
        log_range_text(choice.info) if choice.chosen.backup is None else f"snapshot {choice.chosen.end}"
    )
    lines += ["", f"Chosen: {choice.chosen.directory}: {contents}.", f"Reason: {_reason(choice)}."]
    if choice.tree is not None:
        lines.append(f"Its tree has {TreeSummary.of(choice.tree).text()}, which a recovery ends.")
    lines += [text for compared in choice.comparisons for text in _comparison_lines(compared)]
    lines += _unknown_loss(choice)
    return lines


def _reason(choice: Choice) -> str:
    chosen_end = choice.chosen.history_end
    others = [source for source in choice.sources if source is not choice.chosen and source.may_be_chosen]
    if not others:
        return "it is the only usable source"
    best = most_up_to_date(others)
    if is_later(best.history_end, chosen_end):
        return f"--from names it, although {best.directory} is newer"
    if best.history_end.epoch < chosen_end.epoch:
        return f"it has the highest last epoch, {chosen_end.epoch}"
    if best.history_end.offset < chosen_end.offset:
        return f"it goes furthest in the last epoch, to offset {chosen_end.offset}"
    return f"no source is newer. It ends at {chosen_end}, like {best.directory}"


def _comparison_lines(compared: Comparison) -> list[str]:
    divergence, start = compared.divergence, f"Compared with {compared.other.directory}:"
    if compared.lost_after is not None and (divergence.compared_from is None or not divergence.right.count):
        lines = [
            f"{start} its records from {compared.lost_after} to {compared.other.history_end} are LOST.",
            "  Credentials and ACLs that they have REVOKED are valid again.",
        ]
    elif compared.other.attempt is not None:
        return [f"{start} that attempt is given up, with any change that was made in it."]
    elif divergence.compared_from is None:
        lines = [f"{start} it ends at {compared.other.end}, and cannot be compared record by record."]
    elif divergence.same:
        return [f"{start} the same log, nothing is lost."]
    elif not divergence.right.count:
        return [f"{start} it ends earlier, at offset {divergence.at.offset}; nothing is lost."]
    else:
        lines = [f"{start} the logs diverge at offset {divergence.at.offset} (epoch {divergence.at.epoch})."]
        lost = divergence.right.text()
        if compared.acknowledged:
            lines.append(f"  LOST, certainly acknowledged (brokers only get committed records): {lost}")
        else:
            lines.append(f"  lost, acknowledged if a majority had them: {lost}")
        lines.append(f"  kept, only in the chosen log: {divergence.left.text()}")
    if compared.problem is not None:
        lines.append(
            concatenated(f"  its topics are unknown: {compared.problem.what}: ", Lines(compared.problem.why))
        )
    if compared.topics.lost:
        lines.append(f"  lost topics: {_topic_list(compared.topics.lost.values())}")
    if compared.topics.back:
        lines.append(
            f"  topics that are unknown or deleted in the other log: {_topic_list(compared.topics.back.values())}"
        )
    return lines


def loss_warnings(choice: Choice) -> list[str]:
    """Returns a warning, unless the chosen log certainly has every acknowledged record."""
    has_lost = any(
        compared.divergence.right.count or compared.divergence.compared_from is None
        for compared in choice.comparisons
    )
    if not has_lost and len(_missing_voters(choice)) < choice.info.voters.majority:
        return []
    return [f"acknowledged writes may be missing: only those in {choice.chosen.directory} are kept"]


def _missing_voters(choice: Choice) -> list[NodeId]:
    voters = choice.info.voters
    seen = {
        source.info.meta.node_id
        for source in choice.sources
        if source.info is not None
        and source.is_complete
        and not source.is_retired
        and not _is_replaced_disk(source.info)
        and not _have_different_histories(source.info.election, choice.info.election)
        and voters.contains(ReplicaKey(source.info.meta.node_id, source.info.meta.directory_id))
    }
    return [node_id for node_id in voters.ids if node_id not in seen]


def _is_replaced_disk(info: DirectoryInfo) -> bool:
    """Tells whether a directory may lack what its voter has acknowledged. A static voter's id does not show that."""
    if info.election is not None and info.election.has_lost_log:
        return True
    return info.kraft_version == 0 and info.log.end.offset == 0


def _have_different_histories(*elections: ElectionState | None) -> bool:
    """Tells whether the logs come from separate formats or restores, whose voters have equal directory ids."""
    return len({election.history_id for election in elections if election is not None} - {None}) > 1


def _unknown_loss(choice: Choice) -> list[str]:
    """The unknown losses: voters whose logs were not given may have had more records."""
    voters, missing = choice.info.voters, _missing_voters(choice)
    if choice.chosen.attempt is not None:
        return [
            f"The old quorum may have acknowledged records after {choice.chosen.history_end}. If so, these are lost."
        ]
    if len(voters) == 0:
        return [
            "The log is of a static quorum, and names no voters. Those whose logs were not given may have other",
            f"acknowledged records, mainly after offset {choice.info.log.end.offset}. If so, these are lost.",
        ]
    if not missing:
        return ["All voters' logs were given."]
    names = ", ".join(map(str, missing))
    if len(missing) >= voters.majority:
        end = choice.info.log.end.offset
        return [
            f"Not given: the logs of voters {names}. They may have other acknowledged records, mainly after offset",
            f"{end}. If so, these are lost, and cannot be listed.",
        ]
    whole = "The given logs contain all acknowledged records."
    return [f"Not given: the logs of voters {names}. {whole}"]


def controller_report(choice: Choice, initial_metadata: InitialMetadata, now_ms: int) -> list[str | Table]:
    """Returns the report of a controller's recovery: the choice of source, and its effects on the brokers' disks."""
    lines = choice_lines(choice)
    if choice.is_from_backup:
        lines += LOST_SINCE
    else:
        lines += _age_lines(initial_metadata.image.provenance.append_time_ms, now_ms)
    if strays := _strays(choice, initial_metadata):
        lines.append(f"Topics whose data would be orphaned on the brokers: {_topic_list(strays.values())}.")
    return [*lines, *initial_metadata.lines(now_ms)]


def _age_lines(written_ms: int, now_ms: int) -> list[str]:
    """Warns if the chosen log is old. The only surviving log may belong to a broker that was down for weeks."""
    if written_ms <= 0 or now_ms - written_ms <= _OLD_LOG_MS:
        return []
    return [
        f"The chosen log is OLD: its last record is of {time_text(written_ms)}. Name your backups too.",
        "Later credentials, ACLs, quotas, configs and feature levels are lost, and REVOKED ones are valid again.",
    ]


def controller_document(
    choice: Choice, initial_metadata: InitialMetadata, voter: NewVoter | None, recovered: Recovered | None
) -> dict[str, Any]:
    return {
        **choice_document(choice, dry_run=recovered is None, done=recovered),
        "would_be_stray": _strays(choice, initial_metadata),
        "epoch": initial_metadata.snapshot_id.epoch,
        "voter": None if voter is None else voter.node_id,
        **initial_metadata.document(),
    }


def _strays(choice: Choice, initial_metadata: InitialMetadata) -> dict[str, str]:
    """Returns the topics whose data would be orphaned. With inventories there are none, because all are restored."""
    return choice.stray if initial_metadata.disks is None else {}


def _topic_list(names: Iterable[str]) -> str:
    ordered = sorted(names)
    more = f" and {len(ordered) - _MAX_TOPIC_NAMES} more" if len(ordered) > _MAX_TOPIC_NAMES else ""
    return ", ".join(ordered[:_MAX_TOPIC_NAMES]) + more


def done_lines(choice: Choice, voter: NewVoter, recovered: Recovered) -> list[str]:
    """Returns the lines that describe the created quorum."""
    return [
        "",
        (
            f"Created a single-voter quorum: controller {voter.node_id}, epoch {recovered.record.epoch}, "
            f"in {recovered.directory}."
        ),
        f"Recovery id {uuid_to_text(recovered.record.recovery_id)}, image digest {choice.digest.hex()}.",
        "No given directory was changed."
        if recovered.aside is None
        else f"The old directory is kept as {recovered.aside}.",
    ]
