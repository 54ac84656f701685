"""Reads what `ok-to-stop` needs of a cluster, and applies `stop_rules` to it."""

from collections.abc import Mapping, Set
from typing import Final

import attrs

from quorate.admin.client.brokers import LIST_CONTROLLERS
from quorate.admin.client.cluster_values import Partition, Source, partitions_of
from quorate.admin.client.node_state import NodeState, heard_by_leader, serving_addresses
from quorate.admin.client.quorum_health import Implementation, QuorumView
from quorate.admin.client.quorum_view import check_reachable
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.replication import STALLED_MS, read_metadata_lags, read_observations
from quorate.admin.client.session import Session, call_nodes
from quorate.admin.client.voter_fitness import unreported_certificate_notes, with_later_report
from quorate.admin.text.wording import node_names
from quorate.cluster.leader_search import ask_leader
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.errors import ErrorCode
from quorate.metadata.explained import ExplainedError
from quorate.network.addresses import Address, parse_server
from quorate.network.failures import Failure
from quorate.procedures.health.certificate_rules import certificate_obstacles
from quorate.procedures.health.stop_rules import (
    BrokerFacts,
    Obstacle,
    Stop,
    broker_obstacles,
    unreported_fitness_notes,
    voter_obstacles,
)
from quorate.procedures.health.voter_lists import stranded_lists
from quorate.server.conditions import Condition, ConditionKind, conditions_of
from quorate.server.observations import DELAYED_SHUTDOWNS

_LISTS_UNCHECKED: Final = (
    "It was not checked whether {} would find the next leader, "
    "because the list of controllers could not be read."
)
_ASKED_BROKERS: Final = 3
"""A broker's metadata freezes if its disk hangs, so a partition must pass in the metadata of several."""


async def survey_stop(reader: ClusterReader, stop: Stop) -> tuple[Stop, list[Obstacle]]:
    """Returns the completed stop, and its obstacles."""
    quorum = await reader.quorum()
    check_reachable(quorum)
    voters = {voter.id: voter for voter in quorum.voters if voter.id is not None}
    if quorum.leader_id is None or len(quorum.quorums) > 1:
        return stop, await _check_without_leader(reader.session, stop, quorum)
    if unknown := stop.controllers - {replica.id for replica in quorum.replicas}:
        raise Refused(f"The quorum has no {node_names('controller', unknown)}.")
    obstacles: list[Obstacle] = []
    may_be_combined = {id for id, voter in voters.items() if voter.kind is not Implementation.QUORATE}
    may_be_combined |= stop.controllers - voters.keys()  # the leader lists each broker as an observer too
    if stop.brokers or stop.racks or stop.controllers & may_be_combined:
        stop, obstacles = await _check_brokers(reader, stop, quorum, may_be_combined)
    if quorum.leader_id in stop.controllers and not quorum.is_ensemble:
        obstacles += await _check_lists(reader, stop, quorum)
    if stop.controllers & voters.keys():
        obstacles += await _check_voters(reader.session, stop, quorum)
    return stop, obstacles


async def _check_without_leader(session: Session, stop: Stop, quorum: QuorumView) -> list[Obstacle]:
    """Lets only controllers stop that cannot vote. A leader that only this host cannot reach looks like one."""
    why = quorum.problems()[0]
    down = {replica.id for replica in quorum.replicas if not replica.can_vote}
    if stop.controllers <= down and not stop.brokers and not stop.racks:
        leader_id = await _reported_leader(session, quorum)
        if quorum.leader_id is not None or (leader_id is not None and leader_id < 0):
            return []
        if leader_id is not None:
            why = f"this host cannot reach controller {leader_id}, which another node reports as the leader"
    return [Obstacle(why, "run `quorate quorum status`", is_certain=False)]


async def _reported_leader(session: Session, quorum: QuorumView) -> int | None:
    """Returns a leader that a running controller names, -1 if they name none, and None if no controller responds.

    Brokers reject this request. In other responses they name a broker as the controller, even without a quorum.
    """
    running = {parse_server(node.address) for node in quorum.replicas if node.address and node.has_responded}
    responses = await call_nodes({at: (at, LIST_CONTROLLERS) for at in running}, session.request_options)
    named = (
        response.controller_id
        for response in responses.values()
        if not isinstance(response, Failure) and response.error_code is ErrorCode.none
    )
    return max(named, default=None)


async def _check_lists(reader: ClusterReader, stop: Stop, quorum: QuorumView) -> list[Obstacle]:
    """When the leader stops, the brokers look for its successor at the controllers in their lists.

    A list that cannot be read is no obstacle, as in `cluster health`, because a controller's stop needs no access to
    the brokers otherwise.
    """
    try:
        brokers = await reader.unfenced_addresses()
    except ExplainedError:
        reader.session.reporter.warn([_LISTS_UNCHECKED.format("the brokers")])
        return []
    staying = {id: address for id, address in brokers.items() if id not in stop.brokers}
    stranded, unread = await stranded_lists(reader.session, quorum, staying)
    if unread:
        reader.session.reporter.warn([_LISTS_UNCHECKED.format(node_names("broker", unread))])
    remedy = "first list the voters' addresses in that config, and restart these brokers in turn"
    return [Obstacle(text[0].lower() + text[1:].rstrip("."), remedy, is_lasting=True) for text in stranded]


async def _check_voters(session: Session, stop: Stop, quorum: QuorumView) -> list[Obstacle]:
    session.reporter.warn(quorum.voter_notes())
    others = {voter.id for voter in quorum.voters if voter.id is not None} - stop.controllers
    fetches = await heard_by_leader(session, others, only_voters=True)
    heard = {id for id in fetches if fetches[id]}
    if obstacles := voter_obstacles(quorum, stop.controllers, heard):
        # The view may describe a voter's former process, so its certificates must not end a wait.
        doubts = _check_certificates(stop, quorum, heard, quorum.conditions)
        return obstacles + [attrs.evolve(obstacle, is_lasting=False) for obstacle in doubts]
    # A leader counts as in sync. If it has just been cut off, only its successor's report shows that.
    response, report = await ask_leader(session, session.timeout_ms)
    if report.leader_epoch != quorum.leader_epoch:
        return [
            Obstacle("the quorum's leader changed during the check", "repeat the command", is_certain=False)
        ]
    # The fetches may have come from a restarted voter, while the view describes its former process.
    reported = conditions_of(response)
    quorum = with_later_report(quorum, reported)
    obstacles = voter_obstacles(quorum, stop.controllers, heard)
    obstacles += _check_certificates(stop, quorum, heard, reported)
    if not obstacles:
        session.reporter.warn(unreported_fitness_notes(quorum, stop.controllers, heard))
        if quorum.leader_id in stop.controllers:
            session.reporter.warn(unreported_certificate_notes(quorum, others))
    return obstacles


def _check_certificates(
    stop: Stop, quorum: QuorumView, heard: Set[int], reported: Set[Condition]
) -> list[Obstacle]:
    if stop.ignores_certificates:
        return []
    return [*certificate_obstacles(quorum, stop.controllers, heard, reported)]


async def _check_brokers(
    reader: ClusterReader, stop: Stop, quorum: QuorumView, may_be_combined: set[int]
) -> tuple[Stop, list[Obstacle]]:
    brokers = await reader.brokers()
    racks = {id: broker.rack for id, broker in brokers.by_id.items()}
    stop = stop.completed(racks, may_be_combined)
    if not stop.brokers and brokers.is_complete:
        return stop, []
    probes = dict(await reader.probe())
    for id in (probes.keys() & await _leaving_brokers(reader.session, quorum)) - stop.brokers:
        probes[id] = attrs.evolve(probes[id], state=NodeState.DOWN, address=None)
    partitions = await read_isrs(reader, stop, quorum, serving_addresses(probes))
    # A broker omits those without its listener, and Kafka 3.9 the fenced ones. So a replica reveals a broker too.
    holders = {id for part in partitions for id in part.replicas}
    if unknown := stop.brokers - probes.keys() - holders:
        raise Refused(f"The cluster lists no {node_names('broker', unknown)}.")
    stop = stop.completed(dict.fromkeys(holders) | racks, may_be_combined)
    min_isr = await reader.min_isr(
        {part.topic for part in partitions if not stop.brokers.isdisjoint(part.isr)}
    )
    states = {id: probe.state for id, probe in probes.items()}
    facts = BrokerFacts(
        states=states,
        partitions=partitions,
        min_isr=min_isr.reported_under,
        gaps=reader.gaps,
        lists_all_brokers=brokers.is_complete,
    )
    return stop, [*broker_obstacles(stop, facts)]


async def _leaving_brokers(session: Session, quorum: QuorumView) -> set[int]:
    """Returns the brokers that apply no metadata, or whose shutdown is delayed. They still respond, and may be in ISRs,
    but could not take over a partition.
    """
    stalled = {id for id, lag in (await read_metadata_lags(session, quorum)).items() if lag.ms >= STALLED_MS}
    delayed = await read_observations(session, quorum, DELAYED_SHUTDOWNS)
    return stalled.union(delayed, quorum.nodes_with(ConditionKind.NO_FETCH))


async def read_isrs(
    reader: ClusterReader, stop: Stop, quorum: QuorumView, brokers: Mapping[int, Address]
) -> list[Partition]:
    """Asks the active controller if it can, or else some of these brokers, preferably those that keep running."""
    source = await reader.source()
    # Under a Kafka leader, a Quorate follower would answer, and that may lag like a broker.
    kafka_leads = any(voter.leads and voter.kind is Implementation.KAFKA for voter in quorum.voters)
    if source is Source.LOG or (source is Source.CONTROLLER and not (kafka_leads and brokers)):
        return [*(await reader.partitions()).values()]
    asked = [id for id in brokers if id not in stop.brokers] or [*brokers]
    if not asked:
        raise TimedOut("No unfenced broker responds.", remedy="name a controller with --bootstrap")
    partitions = set[Partition]()
    for id in asked[:_ASKED_BROKERS]:
        partitions.update(partitions_of(await reader.topics(at=brokers[id])).values())
    return [*partitions]
