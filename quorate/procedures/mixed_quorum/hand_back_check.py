"""Checks that a Kafka controller can continue from a Quorate voter's log, and gets the leader's admission for it."""

import uuid
from collections.abc import Iterator, Mapping

import trio

from quorate.admin.client.quorum_voters import describe_voters
from quorate.admin.client.session import Session
from quorate.controller.handlers.unfinished_jobs import brokers_with_unfinished_jobs
from quorate.controller.mixed.voter_admission import kafka_voter_obstacle
from quorate.controller.wording import listed, one_line
from quorate.disks.metadata_logs.voter_swap import StoppedVoter
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ReplicaKey
from quorate.metadata.protocol.brokers import ControllerRegistrationRequest, Feature, Listener
from quorate.metadata.records.features import (
    METADATA_VERSION,
    RETURNING_TO_KAFKA,
    SUPPORTED,
    describe_level,
    kafka_levels,
)
from quorate.procedures.mixed_quorum.config_values import misread_values


def check_log(
    voter: StoppedVoter, supported: Mapping[str, int], *, is_offline: bool, accepts_unchecked: bool
) -> list[str]:
    """Refuses a log that a Kafka release with these feature levels could not replay, or lead from. Returns warnings."""
    failure = voter.replay_failure
    unknown = (
        [] if failure is None or not failure.is_admission_unknown else ["records that only Quorate supports"]
    )
    image = voter.image if failure is None else failure.image
    obstacle = kafka_voter_obstacle(image, is_recovered=voter.meta.recovery_id is not None)
    if obstacle is not None:
        raise _refused(obstacle, "start the Quorate controller again, and resolve that first")
    warnings = [*_check_levels(voter, supported), *map(str, misread_values(image))]
    if is_offline and not voter.is_static:
        brokers = brokers_with_unfinished_jobs(voter.image)
        if failure is not None and (failure.changes_partitions if brokers else failure.has_quorate_writes):
            unknown.append("partitions that are only partly updated, which a Kafka leader would not finish")
        elif brokers:
            raise _refused(
                f"the partitions of broker {listed(brokers)} are only partly updated, and a Kafka leader would not "
                "finish that",
                "start this controller and a majority of the voters, let their leader finish, and try again",
            )
    if failure is None:
        return warnings
    doubt = f"the log may have {' or '.join(unknown)}"
    if unknown and not accepts_unchecked:
        raise Refused(
            "It is unknown whether Kafka can take over from this controller.",
            why=f"{one_line(failure.reason)}. So {doubt}",
            remedy="to copy the log anyway, add --accept-unchecked-records. Then run `quorate cluster health`",
        )
    copied = f"{one_line(failure.reason)}. The whole log is copied, but not all of it was checked"
    return [copied, *([doubt] if unknown else []), *warnings]


def _check_levels(voter: StoppedVoter, supported: Mapping[str, int]) -> Iterator[str]:
    """Refuses a feature level in the log that is too high for the Kafka release.

    A level that Quorate does not know gets only a warning, because only a Kafka controller can have enabled it.
    """
    for feature, level in sorted(voter.highest_levels.items()):
        if level <= supported.get(feature, 0):
            continue
        if level > kafka_levels(SUPPORTED[METADATA_VERSION].highest).get(
            feature, 0
        ) and level not in SUPPORTED.get(feature, ()):
            yield f"the log has {one_line(feature)} {level}; start a Kafka release that supports it"
            continue
        is_downgraded = voter.replay_failure is None and voter.image.features.levels.get(feature, 0) < level
        raise _refused(
            f"the log has {feature} {level}, which is too high for a Kafka release whose newest "
            f"metadata.version is {describe_level(supported[METADATA_VERSION])}",
            "use a newer Kafka release, and name it with --kafka-release"
            + (". Or run the Quorate controller until its next snapshot" if is_downgraded else ""),
        )


async def check_is_voter(session: Session, voter: StoppedVoter) -> None:
    """Checks that the running quorum still has this directory as a voter, which an old log cannot tell."""
    report, meta = await describe_voters(session), voter.meta
    cluster_id = await session.cluster_id()
    if cluster_id != meta.cluster_id:
        why = f"the servers belong to cluster {cluster_id}, and the directory to {meta.cluster_id}"
    elif not report.is_static and not report.votes(ReplicaKey(meta.node_id, meta.directory_id)):
        why = f"voter {meta.node_id} was removed, or has another directory now"
    else:
        return
    raise Refused(
        "This directory is not a voter of the running quorum.",
        where=str(voter.files.path),
        why=why,
        remedy="check the directory and the servers; `quorate quorum status` lists the voters",
    )


async def get_admission(session: Session, voter: StoppedVoter, supported: Mapping[str, int]) -> None:
    """Registers the voter as a Kafka controller, and waits until the leader has finished its incremental jobs.

    The registration is in the log, so later leaders start no such job either. Whichever controller starts next
    replaces it.
    """
    previous = voter.image.cluster.registered_controllers.get(voter.meta.node_id)
    request = ControllerRegistrationRequest(
        controller_id=voter.meta.node_id,
        incarnation_id=uuid.uuid4(),
        listeners=tuple(
            Listener(name=end.name, host=end.host, port=end.port, security_protocol=end.security_protocol)
            for end in (() if previous is None else previous.listeners)
        ),
        features=tuple(
            Feature(
                name=name, min_supported_version=int(name == METADATA_VERSION), max_supported_version=level
            )
            for name, level in {**supported, RETURNING_TO_KAFKA: 1}.items()
        ),
    )
    deadline = trio.current_time() + session.timeout_ms / 1000
    for _ in range(2):  # the leader accepts the repetition only when the earlier jobs have ended
        response = await session.write(request)
        while response.error_code is ErrorCode.request_timed_out and trio.current_time() < deadline:
            await trio.sleep(0.25)
            response = await session.write(request)
        if response.error_code is not ErrorCode.none:
            raise _refused(
                f"the leader responded with {response.error_code.name.upper()}: {response.error_message}",
                "resolve that, and repeat the command. It needs the credentials of a controller (--config)",
            )


def _refused(why: str, remedy: str) -> Refused:
    return Refused("Kafka cannot take over from this controller.", why=why, remedy=remedy)
