"""Queries the cluster to predict what a command would destroy, for `--dry-run` and for warnings before a real run.

It covers deleting topics, adding partitions, unregistering a broker, electing partition leaders, changing SCRAM
credentials and expiring a delegation token. `config_impact.py` covers config changes, and `cli/impact.py` prints
the result.
"""

import uuid
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.guardrails import REQUEST_ERRORS, StoredGuardrails, read_guardrails
from quorate.admin.client.marks import read_preferred_leaders
from quorate.admin.client.partitions import has_leader, read_partitions, topics_request
from quorate.admin.client.results import ItemError, check_response
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.partition_files import TopicPartition
from quorate.admin.text.wording import first_names, plural
from quorate.metadata.acls.permissions import ANY, Operation, Permission, Resource
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.protocol.cluster import MetadataResponseTopic
from quorate.metadata.protocol.credentials import DescribeUserScramCredentialsRequest, UserName
from quorate.metadata.protocol.tokens import DescribeDelegationTokenRequest
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS

_INTERNAL_CONTENTS: Final = {
    "__consumer_offsets": "the committed offsets of all consumer groups",
    "__transaction_state": "the state of all transactions",
    "__share_group_state": "the progress of all share groups",
    "__remote_log_metadata": "the index of all segments in tiered storage",
}


@attrs.frozen(kw_only=True)
class Impact:
    """What a command would destroy."""

    targets: Sequence[str] = ()
    """What it would do, such as "delete topic orders". A dry run lists these."""
    warnings: Sequence[str] = ()
    """The losses that the command line does not show. Every run prints these."""
    missing: Sequence[ItemError] = ()
    """The items that do not exist. They fail a dry run, as they would fail the command."""
    refused: Sequence[ItemError] = ()
    """The items that a guardrail protects. They fail a dry run too."""


def partition_names(topic_partitions: Iterable[TopicPartition]) -> str:
    """Counts partitions, and names the first ones."""
    names = [f"{topic}-{index}" for topic, index in sorted(topic_partitions)]
    return f"{plural(len(names), 'partition')} ({first_names(names)})"


async def hidden_topic_warnings(session: Session) -> list[str]:
    """Returns a warning if the principal may not describe all topics.

    A list of all topics silently omits the forbidden ones, so this asks for an unused name and checks the error.
    """
    return await _warnings_if_denied(session, [f"quorate-unused-{uuid.uuid4()}"])


async def denied_topic_warnings(session: Session) -> list[str]:
    """Returns the same warning if a DENY ACL hides topics from a principal that may describe all others."""
    response = await session.read(
        DescribeAclsRequest(
            resource_type_filter=Resource.TOPIC,
            pattern_type_filter=ANY,
            operation=ANY,
            permission_type=Permission.DENY,
        )
    )
    names = {
        resource.resource_name
        for resource in response.resources
        if any(acl.operation in (Operation.ALL, Operation.DESCRIBE) for acl in resource.acls)
    }
    return await _warnings_if_denied(session, sorted(names))


async def _warnings_if_denied(session: Session, names: Sequence[str]) -> list[str]:
    for part in in_parts(names):
        if any(
            topic.error_code is ErrorCode.topic_authorization_failed for topic in await _topics(session, part)
        ):
            return ["this principal may not describe all topics, so the others were not checked"]
    return []


async def topic_deletion_impact(
    session: Session, names: Sequence[str], *, if_exists: bool, dry_run: bool = False
) -> Impact:
    """Returns the impact of deleting topics, with a warning for each internal topic."""
    targets, warnings, missing, refused = [], [], [], []
    topics = await _topics(session, names)
    stored = StoredGuardrails()
    if dry_run:
        try:
            stored = await read_guardrails(session)
        except REQUEST_ERRORS:
            warnings.append("protected topics were not checked: that needs DESCRIBE_CONFIGS on the cluster")
    guardrails = stored.parsed()
    for topic in topics:
        item = f"topic {topic.name}"
        violation = guardrails.against_deletion(topic.name or "")
        if violation is not None and topic.error_code is not ErrorCode.unknown_topic_or_partition:
            if stored.is_enforced:
                refused.append(
                    ItemError(item=item, code=ErrorCode.policy_violation, message=violation.message)
                )
                continue
            warnings.append(
                f"{item} is protected by {violation.key}, but the active controller does not enforce that"
            )
        if topic.error_code is ErrorCode.topic_authorization_failed:
            targets.append(f"delete {item}, if it exists")
            warnings.append(f"this principal may not describe {item}, so its partitions are unknown")
        elif topic.partitions:
            targets.append(
                f"delete {item}, and the messages of its {plural(len(topic.partitions), 'partition')}"
            )
        else:
            if not if_exists:
                missing.append(ItemError(item=item, code=topic.error_code, message=None))
            continue
        if topic.name in _INTERNAL_CONTENTS:
            warnings.append(f"{item} is internal: deleting it destroys {_INTERNAL_CONTENTS[topic.name]}")
    if refused and None in stored.values.values():
        warnings.append(
            "could not ask the active controller; one that does not enforce guardrails deletes the topic"
        )
    return Impact(targets=targets, warnings=warnings, missing=missing, refused=refused)


async def added_partitions_impact(session: Session, names: Sequence[str], count: int) -> Impact:
    """Returns the impact of raising the partition count, which is harmful for internal topics."""
    internal = [name for name in names if name in _INTERNAL_CONTENTS]
    if not internal:
        return Impact()
    warnings = [
        f"topic {topic.name} is internal, and holds {_INTERNAL_CONTENTS[topic.name or '']}: brokers find an entry "
        f"by the number of partitions, so with {count} they lose track of existing entries. This cannot be undone"
        for topic in await _topics(session, internal)
        if topic.error_code is not ErrorCode.unknown_topic_or_partition and len(topic.partitions) < count
    ]
    return Impact(warnings=warnings)


async def unregistration_impact(session: Session, broker: int) -> Impact:
    """Returns the impact of unregistering a broker, with warnings about the replicas that it still holds."""
    listed, has_fenced = await session.brokers()
    is_complete = has_fenced and listed.error_code is ErrorCode.none
    missing = []
    if is_complete and all(other.broker_id != broker for other in listed.brokers):
        missing = [ItemError(item=f"broker {broker}", code=ErrorCode.broker_id_not_registered, message=None)]
    sole_replica, last_in_sync, others = [], [], []
    for topic_partition, partition in (await read_partitions(session)).items():
        if partition.replica_nodes == (broker,):
            sole_replica.append(topic_partition)
        elif broker not in partition.replica_nodes:
            continue
        elif {*partition.isr_nodes} <= {broker}:
            last_in_sync.append(topic_partition)
        else:
            others.append(topic_partition)
    warnings = await hidden_topic_warnings(session)
    if sole_replica:
        warnings.append(
            f"broker {broker} holds the only replica of {partition_names(sole_replica)}: "
            "without it, the messages are lost. Start it and drain it"
        )
    if last_in_sync:
        warnings.append(
            f"broker {broker} holds a replica of {partition_names(last_in_sync)}, and no other replica is in sync: "
            "without it, the newest messages may be lost. Start it and drain it"
        )
        warnings.append(
            "if those partitions stay offline, run `quorate partitions elect-leaders --election-type unclean "
            "--longest-log`, or after a quorum recovery `quorate partitions recover`"
        )
    if others:
        warnings.append(
            f"broker {broker} holds a replica of {partition_names(others)}, which nothing replaces "
            f"until you run `quorate brokers drain --id {broker}`"
        )
    return Impact(
        targets=[] if missing else [f"unregister broker {broker}"], warnings=warnings, missing=missing
    )


async def election_impact(
    session: Session, topic_partitions: Sequence[TopicPartition] | None, *, is_unclean: bool
) -> Impact:
    """Returns the impact of a leader election in these partitions or, if None is given, in all partitions."""
    partitions = await read_partitions(
        session, None if topic_partitions is None else (topic for topic, _ in topic_partitions)
    )
    warnings = await hidden_topic_warnings(session) if topic_partitions is None else []
    preferred = {} if is_unclean else await read_preferred_leaders(session, partitions)
    targets, leaderless, missing = [], [], []
    for topic_partition in sorted(partitions if topic_partitions is None else topic_partitions):
        item = f"partition {topic_partition[0]}-{topic_partition[1]}"
        partition = partitions.get(topic_partition)
        if partition is None:
            missing.append(ItemError(item=item, code=ErrorCode.unknown_topic_or_partition, message=None))
        elif is_unclean and not has_leader(partition):
            leaderless.append(topic_partition)
            targets.append(
                f"elect the first running replica of {item}, however short its log (see --longest-log)"
            )
        elif not is_unclean and partition.leader_id != preferred[topic_partition]:
            targets.append(f"ask for broker {preferred[topic_partition]} to lead {item}")
    if leaderless:
        warnings.append(unclean_election_warning(leaderless))
    return Impact(targets=targets, warnings=warnings, missing=missing)


def unclean_election_warning(topic_partitions: Iterable[TopicPartition]) -> str:
    return (
        f"an unclean election in {partition_names(topic_partitions)} destroys the messages that the new leader lacks, "
        "even if the former leader returns"
    )


async def password_change_impact(
    session: Session, users: Sequence[str], added: Collection[int], removed: Mapping[int, Sequence[str]]
) -> Impact:
    """Returns the impact of changing SCRAM credentials.

    `added` has the mechanisms that all users get, and `removed` the users who lose each mechanism.
    """
    response = await session.read(
        DescribeUserScramCredentialsRequest(users=tuple(UserName(name=user) for user in users))
    )
    check_response("Could not describe the users.", response.error_code, response.error_message)
    targets, warnings, missing = [], [], []
    for result in response.results:
        if result.error_code is not ErrorCode.resource_not_found:
            check_response("Could not describe the users.", result.error_code, result.error_message)
        present = {info.mechanism for info in result.credential_infos}
        lost = {mechanism for mechanism, affected_users in removed.items() if result.user in affected_users}
        for mechanism in sorted({*added, *lost}):
            item = f"the {SCRAM_MECHANISMS[mechanism]} password of user {result.user}"
            if mechanism in added:
                targets.append(f"{'replace' if mechanism in present else 'set'} {item}")
            elif mechanism in present:
                targets.append(f"delete {item}")
            else:
                missing.append(ItemError(item=item, code=ErrorCode.resource_not_found, message=None))
        if added and not present:
            warnings.append(f"user {result.user} does not exist yet, so this creates it")
        if present.intersection(added):
            warnings += [
                f"user {result.user} keeps the old password for {SCRAM_MECHANISMS[mechanism]}"
                for mechanism in SCRAM_MECHANISMS
                if mechanism in present.difference(added, lost)
            ]
        if present and present <= lost and not added:
            warnings.append(
                f"user {result.user} loses the last password, and can no longer authenticate with SCRAM"
            )
    return Impact(targets=targets, warnings=warnings, missing=missing)


async def token_expiry_impact(session: Session, hmac: bytes) -> Impact:
    response = await session.read(DescribeDelegationTokenRequest(owners=None))
    check_response("Could not describe the tokens.", response.error_code, None)
    for token in response.tokens:
        if token.hmac == hmac:
            # Its id is a secret too.
            item = f"a token of {token.principal_type}:{token.principal_name}"
            return Impact(
                targets=[f"expire {item}"],
                warnings=[f"clients cannot authenticate with {item} once it expires"],
            )
    raise Refused(
        "No token with this HMAC was found.",
        why="it does not exist, or this principal may not describe it",
        remedy="check `quorate tokens describe`",
    )


async def _topics(session: Session, names: Sequence[str]) -> list[MetadataResponseTopic]:
    response = await session.write(topics_request(names))
    return sorted(response.topics, key=lambda topic: topic.name or "")
