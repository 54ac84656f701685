"""Plans the longest-log election for the partitions that a live recovery keeps offline (shell)."""

from collections.abc import Collection

import attrs

from quorate.admin.client.quorum_view import IDENTITY_REQUEST
from quorate.admin.client.session import Session
from quorate.admin.directories.live_image import committed_image
from quorate.admin.replicas.log_comparison import compare_logs
from quorate.admin.replicas.longest_log import LongestLogElection
from quorate.controller.handlers.former_isr import held_partitions
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import Failure


async def plan_election(
    session: Session, at_brokers: Session, *, allows_uncertain: bool
) -> LongestLogElection:
    """Compares the logs of the former ISRs. Each member must answer, because it may have the only complete log."""
    image = await committed_image(session)
    held = dict(sorted(held_partitions(image).items()))
    members = {broker for former_isr in held.values() for broker in former_isr}
    comparisons = await compare_logs(at_brokers, held, await _usable_listeners(at_brokers, image, members))
    assignments = {}
    for name, index in held:
        topic = image.topics.by_name(name)
        partition = None if topic is None else topic.partition(index)
        assert partition is not None
        assignments[name, index] = partition.replicas
    return LongestLogElection(
        session=session,
        assignments=assignments,
        comparisons={
            place: attrs.evolve(comparison, needs_every_log=True) for place, comparison in comparisons.items()
        },
        allows_uncertain=allows_uncertain,
        is_held=True,
    )


async def _usable_listeners(
    session: Session, image: MetadataImage, broker_ids: Collection[int]
) -> dict[int, Address]:
    """Finds a listener that accepts our credentials on each broker with several. A controller lists only one."""
    untried: dict[int, list[Address]] = {
        broker.id: [Address(listener.host, listener.port) for listener in broker.listeners]
        for broker in image.cluster.brokers.values()
        if broker.id in broker_ids and not broker.fenced and len(broker.listeners) > 1
    }
    usable = {}
    while addresses := {broker_id: remaining.pop(0) for broker_id, remaining in untried.items() if remaining}:
        for broker_id, response in (await session.ask_each(addresses, lambda _: IDENTITY_REQUEST)).items():
            if not isinstance(response, Failure):
                usable[broker_id] = addresses[broker_id]
                del untried[broker_id]
    return usable
