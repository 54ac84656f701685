"""Plans leader elections for `partitions recover` (shell). After a quorum recovery with running brokers, the
controller keeps a partition offline if its leader may have lost messages. This module compares the logs of the
former ISR, so that the longest can be elected.
"""

from collections import defaultdict

import attrs

from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.directories.live_image import committed_image
from quorate.admin.replicas.log_comparison import compare_logs
from quorate.admin.replicas.longest_log import LongestLogElection
from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.controller.handlers.former_isr import held_partitions
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import Failure
from quorate.metadata.protocol.offsets import LATEST, ListOffsetsRequest, offsets_request


async def plan_election(
    session: Session, at_brokers: Session, *, allows_uncertain: bool
) -> LongestLogElection:
    """Compares the logs of the former ISRs. Each member must answer, because it may have the only complete log."""
    image = await committed_image(session)
    former_isrs = dict(sorted(held_partitions(image).items()))
    comparisons = await compare_logs(
        at_brokers, former_isrs, await _usable_listeners(at_brokers, image, former_isrs)
    )
    assignments = {}
    for name, index in former_isrs:
        topic = image.topics.by_name(name)
        partition = None if topic is None else topic.partition(index)
        assert partition is not None
        assignments[name, index] = partition.replicas
    return LongestLogElection(
        session=session,
        assignments=assignments,
        comparisons={
            topic_partition: attrs.evolve(comparison, needs_every_log=True)
            for topic_partition, comparison in comparisons.items()
        },
        allows_uncertain=allows_uncertain,
        is_held=True,
    )


async def _usable_listeners(
    session: Session, image: MetadataImage, former_isrs: Assignments
) -> dict[int, Address]:
    """Finds a listener that accepts our credentials on each broker with several. A controller lists only one.

    A listener that denies a topic is only a fallback, because another may assign a different principal. For example,
    a client with a certificate is anonymous at a listener without `ssl.client.auth`.
    """
    partitions: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for topic_partition, former_isr in former_isrs.items():
        for broker_id in former_isr:
            partitions[broker_id].append(topic_partition)

    def probe(broker_id: int) -> ListOffsetsRequest:
        return offsets_request(next(iter(in_parts(partitions[broker_id]))), LATEST)

    untried: dict[int, list[Address]] = {
        broker.id: [Address(listener.host, listener.port) for listener in broker.listeners]
        for broker in image.cluster.brokers.values()
        if broker.id in partitions and not broker.fenced and len(broker.listeners) > 1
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
