"""Reads what `ok-to-stop` needs of a cluster, and applies `stop_rules` to it.

The brokers are probed before the ISRs are read. A restarted broker responds only after its previous process has left
the ISRs, so the other order could count the replicas of a dead process.
"""

from collections.abc import Iterable, Iterator, Mapping, Set
from typing import TYPE_CHECKING, Final

import attrs

from quorate.admin.client import min_isr
from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.impact import denied_topic_warnings, hidden_topic_warnings
from quorate.admin.client.node_state import (
    NodeState,
    Registration,
    heard_by_leader,
    listed_registrations,
    logged_registrations,
    probe_brokers,
    serving_addresses,
)
from quorate.admin.client.partitions import ALL_TOPICS, has_leader
from quorate.admin.client.quorum_health import Implementation, QuorumView
from quorate.admin.client.quorum_view import check_reachable, quorum_view
from quorate.admin.client.replication import STALLED_MS, read_metadata_lags, read_observations
from quorate.admin.client.session import Session
from quorate.admin.client.stop_rules import Obstacle, Partition, partition_obstacles, voter_obstacles
from quorate.admin.text.wording import first_names, node_names
from quorate.cli.commands.cluster.survey import logged_setting
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.protocol.cluster import MetadataResponse
from quorate.network.addresses import Address
from quorate.network.cluster_client import NeedsBroker
from quorate.server.observations import DELAYED_SHUTDOWNS

if TYPE_CHECKING:
    from quorate.metadata.image.image import MetadataImage

_ASKED_BROKERS: Final = 3
"""A broker's metadata freezes if its disk hangs, so a partition must pass in the metadata of several."""


@attrs.frozen(kw_only=True)
class Stop:
    """The nodes to stop, and the topics whose outage is accepted."""

    brokers: Set[int] = frozenset()
    controllers: Set[int] = frozenset()
    racks: Set[str] = frozenset()
    accepted: Set[str] = frozenset()

    def completed(self, racks: Mapping[int, str | None], may_be_combined: Set[int]) -> Stop:
        """Adds the brokers of its racks, and the other role of each controller that is also a registered broker."""
        if unknown := self.racks - {*racks.values()}:
            known = first_names(sorted({*filter(None, racks.values())})) or "none"
            raise Refused(f"No broker is in rack {min(unknown)}.", why=f"the brokers' racks are: {known}")
        brokers = self.brokers | {id for id, rack in racks.items() if rack in self.racks}
        combined = may_be_combined & racks.keys() & (brokers | self.controllers)
        return attrs.evolve(self, brokers=brokers | combined, controllers=self.controllers | combined)


@attrs.frozen
class _Brokers:
    """The registered brokers, and where they were read. A broker leaves out those that lack its listener."""

    registrations: Mapping[int, Registration]
    racks: Mapping[int, str | None]
    at_controller: bool = True
    is_from_log: bool = False


async def survey_stop(session: Session, stop: Stop) -> tuple[Stop, list[Obstacle]]:
    """Returns the completed stop, and its obstacles."""
    quorum = await quorum_view(session)
    check_reachable(quorum)
    voters = {voter.id: voter for voter in quorum.voters if voter.id is not None}
    if quorum.leader_id is None or len(quorum.quorums) > 1:
        return stop, await _check_without_leader(session, stop, quorum)
    if unknown := stop.controllers - {replica.id for replica in quorum.replicas}:
        raise Refused(f"The quorum has no {node_names('controller', unknown)}.")
    obstacles: list[Obstacle] = []
    may_be_combined = {id for id, voter in voters.items() if voter.kind is not Implementation.QUORATE}
    may_be_combined |= stop.controllers - voters.keys()  # the leader lists each broker as an observer too
    if stop.brokers or stop.racks or stop.controllers & may_be_combined:
        brokers = await _read_brokers(session)
        stop = stop.completed(brokers.racks, may_be_combined)
        if stop.brokers:
            obstacles += await _check_partitions(session, stop, brokers, quorum)
    if stop.controllers & voters.keys():
        obstacles += await _check_voters(session, stop, quorum)
    return stop, obstacles


async def _check_without_leader(session: Session, stop: Stop, quorum: QuorumView) -> list[Obstacle]:
    """Lets only controllers stop that cannot vote. A leader that only this host cannot reach looks like one."""
    why = quorum.problems()[0]
    down = {replica.id for replica in quorum.replicas if not replica.can_vote}
    if stop.controllers <= down and not stop.brokers and not stop.racks:
        leader_id = (await session.client.describe(session.timeout_ms)).controller_id
        if leader_id < 0 or quorum.leader_id is not None:
            return []
        why = f"this host cannot reach controller {leader_id}, which another node reports as the leader"
    return [Obstacle(why, "run `quorate quorum status`", is_certain=False)]


async def _check_voters(session: Session, stop: Stop, quorum: QuorumView) -> Iterable[Obstacle]:
    session.reporter.warn(quorum.voter_notes())
    others = {voter.id for voter in quorum.voters if voter.id is not None} - stop.controllers
    heard = await heard_by_leader(session, others, only_voters=True)
    return voter_obstacles(quorum, stop.controllers, {id for id in heard if heard[id]})


async def _read_brokers(session: Session) -> _Brokers:
    try:
        listing = await read_brokers(session)
    except NeedsBroker:  # Kafka controllers describe neither brokers nor topics
        image = await _read_log(session)
        racks: dict[int, str | None] = {broker.id: broker.rack for broker in image.cluster.brokers.values()}
        return _Brokers(logged_registrations(image), racks, is_from_log=True)
    racks = {id: broker.rack for id, broker in listing.by_id.items()}
    return _Brokers(listed_registrations(listing), racks, at_controller=listing.is_complete)


async def _read_log(session: Session) -> MetadataImage:
    from quorate.admin.client.live_image import committed_image  # a slow import

    return await committed_image(session)


async def _check_partitions(
    session: Session, stop: Stop, brokers: _Brokers, quorum: QuorumView
) -> list[Obstacle]:
    probes = await probe_brokers(session, brokers.registrations, brokers.registrations)
    for id in (probes.keys() & await _leaving_brokers(session, quorum)) - stop.brokers:
        probes[id] = attrs.evolve(probes[id], state=NodeState.DOWN, address=None)
    serving = serving_addresses(probes)
    hidden: list[str] = []
    if brokers.is_from_log:
        image = await _read_log(session)
        partitions = [*logged_partitions(image)]
        settings = {topic.name: logged_setting(image, topic.name) for topic in image.topics}
    else:
        partitions = await read_isrs(session, stop, None if brokers.at_controller else serving)
        topics = {part.topic for part in partitions if not stop.brokers.isdisjoint(part.isr)}
        settings = await min_isr.read_topic_settings(session, topics)
        hidden = await hidden_topic_warnings(session) or await denied_topic_warnings(session)
    # Kafka 3.9 does not list fenced brokers, so a replica is evidence of a broker too.
    if unknown := {*stop.brokers}.difference(probes, *(part.replicas for part in partitions)):
        raise Refused(f"The cluster lists no {node_names('broker', unknown)}.")
    defaults = min_isr.BrokerDefaults(await min_isr.ask_brokers(session, serving), brokers.at_controller)
    obstacles = partition_obstacles(
        (part for part in partitions if part.topic not in stop.accepted),
        stop.brokers,
        {id: probe.state for id, probe in probes.items()},
        lambda topic, leader: defaults.effective(settings.get(topic), leader),
    )
    remedy = "use a principal with DESCRIBE and DESCRIBE_CONFIGS on all topics"
    return [*obstacles, *(Obstacle(text, remedy, is_certain=False, is_lasting=True) for text in hidden)]


async def _leaving_brokers(session: Session, quorum: QuorumView) -> set[int]:
    """Returns the brokers whose disk hangs, or whose shutdown is delayed. They still respond, and may be in ISRs."""
    stalled = {id for id, lag in (await read_metadata_lags(session, quorum)).items() if lag.ms >= STALLED_MS}
    return stalled.union(await read_observations(session, quorum, DELAYED_SHUTDOWNS))


async def read_isrs(session: Session, stop: Stop, brokers: Mapping[int, Address] | None) -> list[Partition]:
    """Asks some of these brokers, preferably those that keep running, or else the active controller."""
    if brokers is None:
        return [*_described_partitions(await session.write(ALL_TOPICS))]
    asked = [id for id in brokers if id not in stop.brokers] or [*brokers]
    if not asked:
        raise TimedOut("No unfenced broker responds.", remedy="name a controller with --bootstrap")
    partitions = set[Partition]()
    for id in asked[:_ASKED_BROKERS]:
        response = await session.client.call_at(brokers[id], ALL_TOPICS, session.timeout_ms)
        partitions.update(_described_partitions(response))
    return [*partitions]


def _described_partitions(response: MetadataResponse) -> Iterator[Partition]:
    for topic in response.topics:
        for part in topic.partitions:
            isr = part.isr_nodes if has_leader(part) else ()
            yield Partition(topic.name or "", part.partition_index, part.leader_id, part.replica_nodes, isr)


def logged_partitions(image: MetadataImage) -> Iterator[Partition]:
    for topic in image.topics:
        for index, part in topic.partitions():
            yield Partition(
                topic.name, index, part.leader, part.replicas, part.isr if part.leader >= 0 else ()
            )
