"""Checks that a Kafka controller can continue from a Quorate voter's log, and gets the leader's admission for it."""

import uuid
from collections.abc import Mapping

import trio

from quorate.admin.client.quorum_voters import describe_voters
from quorate.admin.client.session import Session
from quorate.admin.errors import Refused
from quorate.admin.metadata_logs.voter_swap import StoppedVoter
from quorate.controller.handlers.unfinished_jobs import brokers_with_unfinished_jobs
from quorate.controller.mixed.voter_admission import kafka_voter_obstacle
from quorate.controller.wording import listed
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ReplicaKey
from quorate.metadata.protocol.brokers import ControllerRegistrationRequest, Feature, Listener
from quorate.metadata.records.features import METADATA_VERSION, RETURNING_TO_KAFKA, describe_level


def check_log(voter: StoppedVoter, supported: Mapping[str, int], *, is_offline: bool) -> None:
    """Refuses a log that a Kafka release with these feature levels could not replay, or lead from."""
    obstacle = kafka_voter_obstacle(voter.image)
    if obstacle is not None:
        raise _refused(obstacle, "start the Quorate controller again, and resolve that first")
    for feature, level in sorted(voter.highest_levels.items()):
        if level > supported.get(feature, 0):
            is_downgraded = voter.image.features.levels.get(feature, 0) < level
            raise _refused(
                f"the log has {feature} {level}, which is too high for a Kafka release whose newest "
                f"metadata.version is {describe_level(supported[METADATA_VERSION])}",
                "use a newer Kafka release, and name it with --kafka-release"
                + (". Or run the Quorate controller until its next snapshot" if is_downgraded else ""),
            )
    if is_offline and not voter.is_static and (brokers := brokers_with_unfinished_jobs(voter.image)):
        raise _refused(
            f"the partitions of broker {listed(brokers)} are only partly updated, and a Kafka leader would not "
            "finish that",
            "start this controller and a majority of the voters, let their leader finish, and try again",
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
                "resolve that, and repeat the command. It needs the credentials of a controller (--config), and "
                "a leader that runs Kafka, or Quorate 0.7.0 or newer",
            )


def _refused(why: str, remedy: str) -> Refused:
    return Refused("Kafka cannot take over from this controller.", why=why, remedy=remedy)
