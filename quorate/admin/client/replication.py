"""Collects the evidence on why running brokers are out of sync, for `quorate cluster health`.

A small ISR looks the same whether the followers' disks hang, they cannot fetch at all, or they cannot reach one leader.
A full ISR proves nothing either, because an idle partition keeps it. Two observations tell the causes apart:

- A follower whose write hangs holds a lock that it needs to apply the shrunk ISR. So the metadata offset in its
  heartbeats stops. Only a Quorate controller reports that offset.
- A follower's log end advances only if it fetches from that partition's leader.
"""

import contextlib
from collections import defaultdict
from collections.abc import Collection, Mapping, Set
from typing import Final

import attrs
import trio

from quorate.admin.client.configs import described, node_configs_request
from quorate.admin.client.partitions import topics_request
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.session import Session
from quorate.cluster.leader_search import ask_leader
from quorate.metadata.errors import ErrorCode
from quorate.metadata.explained import ExplainedError
from quorate.metadata.protocol.offsets import LATEST, offsets_request
from quorate.network.addresses import Address, parse_server
from quorate.network.failures import Failure
from quorate.server.observations import METADATA_LAGS, MetadataLag, Observation

STALLED_MS: Final = 10_000
_WAIT_MS: Final = STALLED_MS + 5_000
_POLL_S: Final = 0.5
_WATCH_S: Final = 3.0
"""It exceeds a fetcher's backoff after an error, which is one second by default."""
_MAX_PARTITIONS: Final = 20_000


@attrs.frozen(kw_only=True)
class Replication:
    """What the followers did while they were watched."""

    applying: Set[int] = frozenset()
    """The brokers that have applied all metadata from before the watch, and so the shrunk ISRs."""
    sources: Mapping[int, Set[int]] = attrs.Factory(dict)
    """By follower, the leaders from which it has copied messages."""
    stuck: Mapping[int, Set[int]] = attrs.Factory(dict)
    """By follower, the leaders with which it is out of sync, and from which it has copied nothing."""

    def is_cut_off(self, leader: int) -> bool:
        """Tells whether a follower that works, and fetches from others, gets nothing from this leader."""
        return any(leader in self.stuck.get(id, ()) and self.sources.get(id) for id in self.applying)


async def read_observations[T](session: Session, quorum: QuorumView | None, observation: Observation[T]) -> T:
    """Returns the active controller's report on each broker, or nothing if it is out of reach or has no such report."""
    voters = quorum.voters if quorum else ()
    leader = {
        voter.id: parse_server(voter.address)
        for voter in voters
        if voter.leads and voter.kind and voter.address and voter.id is not None
    }
    responses = await session.call_each(leader, lambda id: node_configs_request(id, observation.key))
    return observation.read(described(next(iter(responses.values()), None)) or {})


async def read_metadata_lags(session: Session, quorum: QuorumView | None) -> Mapping[int, MetadataLag]:
    return await read_observations(session, quorum, METADATA_LAGS)


async def watch_replication(
    session: Session,
    quorum: QuorumView | None,
    serving: Mapping[int, Address],
    *,
    followers: Set[int],
    leaders: Set[int],
    topics: Collection[str],
) -> Replication:
    """Watches how these followers replicate these topics. `serving` has the brokers that can be asked."""
    applying = await _await_metadata(session, quorum, followers | leaders)
    # A broker that does not apply metadata may describe old ISRs.
    asked = sorted(serving, key=lambda id: (id not in applying, id not in leaders))[:1]
    responses = await session.call_each({id: serving[id] for id in asked}, lambda _: topics_request(topics))
    partitions = {
        (topic.name or "", part.partition_index): part
        for response in responses.values()
        if not isinstance(response, Failure)
        for topic in response.topics
        for part in topic.partitions
    }
    followed: defaultdict[int, list[tuple[str, int]]] = defaultdict(list)
    for key, part in partitions.items():
        for id in part.replica_nodes:
            if id in followers and id in serving and part.leader_id not in (id, -1):
                followed[id].append(key)
    before = await _log_ends(session, serving, followed)
    await trio.sleep(_WATCH_S if before else 0)
    sources: defaultdict[int, set[int]] = defaultdict(set)
    behind: defaultdict[int, set[int]] = defaultdict(set)
    for (id, key), end in (await _log_ends(session, serving, followed)).items():
        if (id, key) in before and end != before[id, key]:
            sources[id].add(partitions[key].leader_id)
        elif (id, key) in before and id not in partitions[key].isr_nodes:
            behind[id].add(partitions[key].leader_id)
    stuck = {id: behind[id] - sources[id] for id in behind}
    return Replication(applying=applying, sources=dict(sources), stuck=stuck)


async def _await_metadata(session: Session, quorum: QuorumView | None, brokers: Set[int]) -> set[int]:
    """Waits until each broker has applied what is committed now, or has stalled. Returns the former."""
    applying: set[int] = set()
    with contextlib.suppress(ExplainedError), trio.move_on_after(min(_WAIT_MS, session.timeout_ms) / 1000):
        _, report = await ask_leader(session, session.timeout_ms)
        while lags := await read_metadata_lags(session, quorum):
            applying = {id for id in brokers & lags.keys() if lags[id].offset >= report.high_watermark - 1}
            if all(lags[id].ms >= STALLED_MS for id in (brokers & lags.keys()) - applying):
                break
            await trio.sleep(_POLL_S)
    return applying


async def _log_ends(
    session: Session, serving: Mapping[int, Address], followed: Mapping[int, list[tuple[str, int]]]
) -> dict[tuple[int, tuple[str, int]], int]:
    addresses = {id: serving[id] for id in followed}
    responses = await session.call_each(
        addresses, lambda id: offsets_request(followed[id][:_MAX_PARTITIONS], LATEST)
    )
    return {
        (id, (topic.name, part.partition_index)): part.offset
        for id, response in responses.items()
        if not isinstance(response, Failure)
        for topic in response.topics
        for part in topic.partitions
        if part.error_code is ErrorCode.none
    }
