"""Queries the cluster to predict what a command would destroy, for `--dry-run` and for warnings before a real run.

It covers deleting topics, adding partitions, unregistering a broker, electing partition leaders, changing SCRAM
credentials and expiring a delegation token. `config_impact.py` covers config changes.
"""

import contextlib
from collections.abc import Collection, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.guardrails import REQUEST_ERRORS, StoredGuardrails, read_guardrails
from quorate.admin.client.impact import Impact, election_result, replica_loss_warnings
from quorate.admin.client.marks import read_preferred_leaders
from quorate.admin.client.partitions import topics_request
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.results import ItemError, check_response
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.admin.text.wording import plural
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode, RequestRejected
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
    reader = ClusterReader(session)
    missing = []
    with contextlib.suppress(Refused, RequestRejected):  # a controller lists them only with ALTER
        brokers = await reader.brokers()
        if brokers.has_fenced and broker not in brokers.by_id:
            code = ErrorCode.broker_id_not_registered
            missing = [ItemError(item=f"broker {broker}", code=code, message=None)]
    warnings = [*replica_loss_warnings(broker, (await reader.partitions()).values())]
    return Impact(
        targets=[] if missing else [f"unregister broker {broker}"],
        warnings=[*(gap.text for gap in reader.gaps), *warnings],
        missing=missing,
    )


async def election_impact(
    session: Session, topic_partitions: Sequence[TopicPartition] | None, *, is_unclean: bool
) -> Impact:
    """Returns the impact of a leader election in these partitions or, if None is given, in all partitions."""
    reader = ClusterReader(session)
    partitions = await reader.partitions(
        None if topic_partitions is None else (topic for topic, _ in topic_partitions)
    )
    preferred = None if is_unclean else await read_preferred_leaders(session, partitions)
    impact = election_result(
        partitions if topic_partitions is None else topic_partitions, partitions, preferred
    )
    return attrs.evolve(impact, warnings=[*(gap.text for gap in reader.gaps), *impact.warnings])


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
