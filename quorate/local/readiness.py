"""Checks whether a cluster is ready, by asking every node over the client protocol.

A controller reports the active controller in its Metadata response, and a controller is active only after a record of
its epoch is committed. A ready broker has itself and the other brokers in its image, unfenced. If all responses agree,
clients can use any node.
"""

import pathlib
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any, Final, Protocol

import attrs
import trio

from quorate.admin.client.partitions import NO_TOPICS
from quorate.cluster.node_client import RequestOptions, call_node, failure_text
from quorate.metadata.command_errors import TimedOut
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.cluster import MetadataResponse
from quorate.network.addresses import Address
from quorate.network.connection import ClientSecurity
from quorate.network.ports import LOOPBACK

READY_WITHIN_S: Final = 60.0
"""How long `quorate dev` and the demos wait for their nodes."""
_PER_NODE_MS: Final = 2_000
_POLL_INTERVAL_S: Final = 0.03


class Target(Protocol):
    """A Quorate or Kafka node on loopback whose readiness is checked."""

    @property
    def id(self) -> int: ...

    @property
    def name(self) -> str: ...

    @property
    def port(self) -> int: ...


@attrs.frozen(kw_only=True)
class Readiness:
    """The result of a readiness check. `missing` says why the cluster is not ready, and is None if it is ready."""

    active: NodeId | None = None
    missing: str | None = None


async def wait_until_ready(
    poll: Callable[[], Awaitable[Readiness]], *, within_s: float, directory: pathlib.Path
) -> Readiness:
    """Repeats `poll` until the cluster is ready. An error of `poll`, as for a node that has exited, ends the wait.

    Raises:
        TimedOut: the text says what was missing.
    """
    missing: str | None = "no node has responded"
    with trio.move_on_after(within_s):
        while (readiness := await poll()).missing is not None:
            missing = readiness.missing
            await trio.sleep(_POLL_INTERVAL_S)
        return readiness
    raise TimedOut(
        f"The cluster was not ready within {within_s:g} s.",
        where=str(directory),
        why=missing,
        remedy="see the nodes' *.log files there",
    )


async def poll_readiness(
    controllers: Sequence[Target],
    brokers: Sequence[Target],
    security: ClientSecurity | None = None,
    down: Collection[int] = (),
) -> Readiness:
    """Sends a Metadata request to all nodes concurrently, and evaluates the responses.

    `down` has the ids of nodes that must be neither the active controller nor unfenced.
    """
    request_options = RequestOptions(timeout_ms=_PER_NODE_MS, security=security)
    responses: dict[int, Any] = {}

    async def call_one(node: Target) -> None:
        request = NO_TOPICS
        responses[node.id] = await call_node(Address(LOOPBACK, node.port), request, request_options)

    async with trio.open_nursery() as nursery:
        for node in (*controllers, *brokers):
            nursery.start_soon(call_one, node)
    return evaluate_readiness(controllers, brokers, responses, down)


def evaluate_readiness(
    controllers: Sequence[Target],
    brokers: Sequence[Target],
    responses: Mapping[int, Any],
    down: Collection[int] = (),
) -> Readiness:
    """Decides from the nodes' Metadata responses and failures whether the cluster is ready."""
    for node in (*controllers, *brokers):
        why = failure_text(responses[node.id])
        if why is not None:
            return Readiness(missing=f"{node.name}: {why}")
    reported_leaders = {node.id: _metadata(responses[node.id]).controller_id for node in controllers}
    for node in controllers:
        if reported_leaders[node.id] < 0:
            return Readiness(missing=f"{node.name} does not know the active controller yet")
    if len(set(reported_leaders.values())) > 1:
        return Readiness(missing=f"the controllers report different active controllers: {reported_leaders}")
    active = NodeId(next(iter(reported_leaders.values()))) if reported_leaders else None
    if active in down:
        return Readiness(missing=f"controller {active} is down and has no successor yet")
    expected = {node.id for node in brokers}
    for node in brokers:
        unfenced = {broker.node_id for broker in _metadata(responses[node.id]).brokers}
        if stale := unfenced.intersection(down):
            return Readiness(
                active=active, missing=f"{node.name} does not yet see brokers {sorted(stale)} as fenced"
            )
        absent = expected - unfenced
        if absent:
            return Readiness(
                active=active, missing=f"{node.name} does not see {sorted(absent)} among the unfenced brokers"
            )
    return Readiness(active=active)


def _metadata(response: Any) -> MetadataResponse:
    if not isinstance(response, MetadataResponse):
        raise TypeError(f"{response!r} is not a Metadata response")
    return response
