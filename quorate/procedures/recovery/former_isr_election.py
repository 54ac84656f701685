"""Plans leader elections for `partitions recover` (shell). After a quorum recovery with running brokers, the
controller keeps a partition offline if its leader may have lost messages. This module compares the logs of all
replicas: followers keep fetching while no controller can add them to the ISR, so any of them may have the most.
"""

from collections import defaultdict

from quorate.admin.client.elections import Outcomes
from quorate.admin.client.live_image import committed_image
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.controller.handlers import absence
from quorate.controller.handlers.former_isr import held_partitions, members_with_logs
from quorate.controller.handlers.recovery import has_counters_to_raise
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.cluster import RegistrationState
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import Trait
from quorate.metadata.protocol.offsets import LATEST, ListOffsetsRequest, offsets_request
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.procedures.replicas.checks import broker_names
from quorate.procedures.replicas.log_comparison import compare_logs
from quorate.procedures.replicas.longest_log import LongestLogElection


async def plan_election(session: Session, *, allows_uncertain: bool) -> tuple[LongestLogElection, Outcomes]:
    """Returns the election for the held partitions, and an error for each other partition without a leader."""
    image = await committed_image(session)
    if has_counters_to_raise(image):
        raise Refused(
            "It is not yet known which partitions are offline.",
            why="the recovered controller is still waiting for the brokers, or rebuilding the ISRs",
            remedy="repeat the command in about 30 s; `quorate quorum check-recovery` shows the progress",
        )
    former_isrs = held_partitions(image)
    assignments = {}
    skipped: Outcomes = {}
    for topic in image.topics:
        for index in topic.indexes_with(Trait.LEADERLESS):
            partition = topic.partition(index)
            assert partition is not None
            if (topic.name, index) in former_isrs:
                assignments[topic.name, index] = partition.replicas
            else:
                has_former_isr = bool(members_with_logs(image, topic.id, index, partition))
                advice = _advice(image, partition, has_former_isr=has_former_isr)
                skipped[topic.name, index] = (ErrorCode.eligible_leaders_not_available, advice)
    lightweight = {broker.id for broker in image.cluster.brokers.values() if broker.is_lightweight}
    replicas = {
        topic_partition: tuple(id for id in ids if id not in lightweight)
        for topic_partition, ids in sorted(assignments.items())
    }
    listeners = await _usable_listeners(session, image, replicas)
    shutting_down = {
        broker.id for broker in image.cluster.brokers.values() if broker.state is RegistrationState.STOPPING
    }
    election = LongestLogElection(
        session=session,
        assignments=assignments,
        comparisons=await compare_logs(
            session, replicas, listeners=listeners, former_isrs=former_isrs, shutting_down=shutting_down
        ),
        allows_uncertain=allows_uncertain,
        is_held=True,
    )
    return election, skipped


def _advice(image: MetadataImage, partition: PartitionRegistration, *, has_former_isr: bool) -> str:
    """Says how a partition that is offline but not held gets a leader."""
    if absence.is_suspended(image, partition):
        return absence.suspension_reason(partition)
    awaited = absence.complete_replicas(partition) or partition.replicas
    action = "Start it"
    if any(map(image.cluster.is_active, awaited)):
        action = "Check its log directories, and restart it"
    if len(partition.replicas) == 1:
        otherwise = "the messages are lost, because there is no other replica"
    elif has_former_isr and image.cluster.broker(awaited[0]) is not None:
        otherwise = f"stop it, run `quorate brokers unregister --id {awaited[0]}`, and repeat this command"
    else:
        otherwise = "use `quorate partitions elect-leaders --election-type unclean --longest-log`"
    return f"It waits for broker {broker_names(awaited)}. {action}. If it cannot return, {otherwise}."


async def _usable_listeners(
    session: Session, image: MetadataImage, replicas: Assignments
) -> dict[int, Address]:
    """Finds a listener that accepts our credentials on each broker with several. A controller lists only one.

    A listener that denies a topic is only a fallback, because another may assign a different principal. For example,
    a client with a certificate is anonymous at a listener without `ssl.client.auth`.
    """
    partitions: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for topic_partition, broker_ids in replicas.items():
        for broker_id in broker_ids:
            partitions[broker_id].append(topic_partition)

    def probe(broker_id: int) -> ListOffsetsRequest:
        return offsets_request(next(iter(in_parts(partitions[broker_id]))), LATEST)

    untried: dict[int, list[Address]] = {
        broker.id: [Address(listener.host, listener.port) for listener in broker.listeners]
        for broker in image.cluster.brokers.values()
        if broker.id in partitions and len(broker.listeners) > 1
    }
    usable = {}
    fewest_denials: dict[int, int] = {}
    while addresses := {broker_id: remaining.pop(0) for broker_id, remaining in untried.items() if remaining}:
        for broker_id, response in (await session.call_each(addresses, probe)).items():
            if isinstance(response, Failure):
                continue
            codes = [partition.error_code for topic in response.topics for partition in topic.partitions]
            denials = codes.count(ErrorCode.topic_authorization_failed)
            if broker_id not in usable or denials < fewest_denials[broker_id]:
                usable[broker_id], fewest_denials[broker_id] = addresses[broker_id], denials
            if not denials:
                del untried[broker_id]
    return usable
