"""Checks that after a voter's removal, brokers can still find the leader, and the voter does not rejoin by itself.

Kafka brokers look for a leader only at their bootstrap servers. A Kafka controller with auto-join adds itself as a
voter whenever it is not one, and first removes a voter that has its id.
`quorum_voters.check_majority` counts the majority.

A confirmed problem blocks the removal; a possible one causes a warning. An unknown bootstrap server may be a load
balancer, so the check asks for its identity, and warns unless a remaining voter responds at that address.
"""

import contextlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.live_image import committed_image
from quorate.admin.client.quorum_voters import Step, VoterReport, registered_controllers
from quorate.admin.client.session import Session, call_nodes
from quorate.cluster.broker_listeners import logged_addresses
from quorate.cluster.node_client import API_VERSIONS
from quorate.controller.mixed.compared_settings import AUTO_JOIN, settings_request
from quorate.controller.wording import listed
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.errors import ErrorCode
from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import Endpoint, ReplicaKey
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.records.batch import CorruptBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.network.addresses import Address, is_wildcard, parse_server
from quorate.network.connection import Failure
from quorate.network.sides import Side

_SERVERS: Final = "controller.quorum.bootstrap.servers"
_VOTERS: Final = "controller.quorum.voters"
_ROLES: Final = "process.roles"
_LISTENERS: Final = ("listeners", "advertised.listeners")
_KEYS: Final = (_SERVERS, _VOTERS, _ROLES, AUTO_JOIN, *_LISTENERS)
_LIST_OFFSETS: Final = 2
"""The key of an API that Kafka brokers offer, and lightweight brokers do not."""
_MAX_CONCURRENT_REQUESTS: Final = 100
_CONNECTIONS_PER_SERVER: Final = 12
"""How often a server is probed. A load balancer may repeatedly pick the voter that is being removed."""
_LOOKUP_TIMEOUT_S: Final = 3.0
_ADD_SERVERS: Final = f"add the remaining voters to {_SERVERS} of these brokers, and restart them in turn"


@attrs.frozen(kw_only=True)
class _RemovalRisk:
    """A problem that a voter's removal may cause. Only a certain one blocks the removal."""

    what: str
    remedy: str
    is_certain: bool = False


@attrs.frozen(kw_only=True)
class _Node:
    """A running node that has described its settings."""

    runs_kafka: bool
    values: Mapping[str, str]

    @property
    def joins_again(self) -> bool:
        return self.runs_kafka and self.values.get(AUTO_JOIN, "").strip().lower() == "true"

    @property
    def servers(self) -> list[Address]:
        """The node's bootstrap servers. A node of a formerly static quorum uses its list of voters until it
        restarts.
        """
        return self.addresses(_SERVERS) or self.addresses(_VOTERS)

    def addresses(self, key: str, own_host: str = "") -> list[Address]:
        """Returns the addresses in a list of servers, voters or listeners."""
        addresses = []
        for member in split_list(self.values.get(key)):
            text = member.rpartition("@")[2].rpartition("://")[2]
            host, _, port = text.rpartition(":")
            with contextlib.suppress(ValueError):
                is_open = is_wildcard(host.strip("[]"))
                addresses.append(Address(own_host, int(port)) if is_open else parse_server(text))
        return addresses


async def check_removal(
    session: Session, report: VoterReport, steps: Sequence[Step], *, force: bool
) -> list[str]:
    """Returns the warnings for the steps that remove a voter, or replace it.

    Raises:
        Refused: a problem is certain, and `force` is not set.
    """
    removed = next((step.key for step in steps if not step.adds), None)
    if removed is None or report.is_ensemble:
        return []
    added = [step.endpoint for step in steps if step.endpoint is not None]
    keeps_address = report.endpoints.get(removed.id) in added
    endpoints = dict(report.endpoints)
    controllers = await _describe_nodes(session, _addresses(endpoints))
    if report.leader_id in controllers:  # otherwise the request would only time out
        with contextlib.suppress(ExplainedError):
            registered = await registered_controllers(session, report)
            others = {id: endpoint for id, endpoint in registered.items() if id not in endpoints}
            controllers |= await _describe_nodes(session, _addresses(others))
            endpoints |= others
    risks = list(_rejoining(removed, controllers, has_successor=keeps_address))
    if not keeps_address:
        addresses = _controller_addresses(report, endpoints, controllers)
        reachable = [address for id in report.voters if id != removed.id for address in addresses.get(id, ())]
        reachable += [Address(endpoint.host, endpoint.port) for endpoint in added]
        # The removal of a stopped voter takes nothing from the brokers.
        controller_addresses = (
            [address for own in addresses.values() for address in own] if removed.id in controllers else []
        )
        brokers, unchecked = await _brokers(session, report, removed, controllers)
        remaining = {key for key in report.voters.values() if key != removed}
        remaining |= {step.key for step in steps if step.adds}
        doubtful = [node.servers for node in brokers.values() if set(node.servers).isdisjoint(reachable)]
        unknown = {server for servers in doubtful for server in servers}.difference(*addresses.values())
        reachable += await _servers_reaching(session, unknown, remaining)
        risks += [*await _stranded(brokers, reachable, controller_addresses), *unchecked]
    certain = [risk for risk in risks if risk.is_certain]
    if certain and not force:
        raise Refused(
            f"Controller {removed.id} cannot leave the voters yet; nothing was changed.",
            why="\n".join(risk.what for risk in certain),
            remedy="\n".join([*(risk.remedy for risk in certain), "--force proceeds anyway"]),
        )
    return [f"{risk.what} What to do: {risk.remedy}." for risk in risks]


def _rejoining(
    removed: ReplicaKey, controllers: Mapping[int, _Node], *, has_successor: bool
) -> Iterator[_RemovalRisk]:
    """Yields a problem if a Kafka controller with auto-join would rejoin as a voter.

    `has_successor` means that the process at the voter's address is the one that replaces it.
    """
    controller = controllers.get(removed.id)
    if controller is not None and not has_successor:
        if controller.joins_again:
            yield _RemovalRisk(
                what=f"Kafka controller {removed.id} has {AUTO_JOIN}, so it would join again at once.",
                remedy="remove that key from its configuration, and restart it while the other voters are a majority",
                is_certain=True,
            )
    elif controller is not None and controller.runs_kafka:
        return  # a rollback
    elif any(node.joins_again for node in controllers.values()):
        yield _RemovalRisk(
            what=f"Kafka controllers have {AUTO_JOIN}. If the former voter {removed.id} is one of them, "
            "it rejoins as a voter whenever it runs.",
            remedy="remove that key from its configuration, or disable its service",
        )


def _controller_addresses(
    report: VoterReport, endpoints: Mapping[int, Endpoint], controllers: Mapping[int, _Node]
) -> dict[int, list[Address]]:
    """Returns all addresses of each controller. Brokers may use a listener that Kafka's leader does not report."""
    addresses = {}
    for id, first in endpoints.items():
        addresses[id] = [
            Address(endpoint.host, endpoint.port) for endpoint in report.listeners.get(id, (first,))
        ]
        if id in controllers:
            addresses[id] += [
                address for key in _LISTENERS for address in controllers[id].addresses(key, first.host)
            ]
    return addresses


async def _servers_reaching(
    session: Session, servers: Collection[Address], voters: Collection[ReplicaKey]
) -> list[Address]:
    """Returns the servers at which one of these voters responds. Kafka controllers do not identify themselves."""
    confirmed = []
    undecided = sorted(servers, key=str)[:_MAX_CONCURRENT_REQUESTS]
    session.note_side(Side.CONTROLLERS, undecided)
    options = attrs.evolve(session.request_options, lookup_ms=int(_LOOKUP_TIMEOUT_S * 1000))
    for _ in range(_CONNECTIONS_PER_SERVER):
        responses = await call_nodes({server: (server, API_VERSIONS) for server in undecided}, options)
        undecided = []
        for server, response in responses.items():
            if isinstance(response, Failure):
                continue
            if ReplicaKey(response.replica_id, response.replica_directory_id) in voters:
                confirmed.append(server)
            else:
                undecided.append(server)
    return confirmed


async def _stranded(
    brokers: Mapping[int, _Node], remaining: Collection[Address], controller_addresses: Collection[Address]
) -> list[_RemovalRisk]:
    """Finds the brokers with no bootstrap server in `remaining`. The risk is certain for a Kafka broker whose
    servers are all in `controller_addresses`.
    """
    doubtful = {
        id: node for id, node in brokers.items() if node.servers and set(node.servers).isdisjoint(remaining)
    }
    if not doubtful:
        return []
    spellings = await _resolve_addresses(
        {
            *remaining,
            *controller_addresses,
            *(server for node in doubtful.values() for server in node.servers),
        }
    )

    def is_among(server: Address, addresses: Iterable[Address]) -> bool:
        return any(spellings[server] & spellings[address] for address in addresses)

    ids_by_servers: dict[tuple[Address, ...], list[int]] = {}
    for id, node in sorted(doubtful.items()):
        if not any(is_among(server, remaining) for server in node.servers):
            ids_by_servers.setdefault(tuple(node.servers), []).append(id)
    return [
        _RemovalRisk(
            what=f"The bootstrap servers of broker {listed(ids)} name no remaining voter, only "
            f"{', '.join(map(str, servers))}. A broker looks for the leader there.",
            remedy=_ADD_SERVERS,
            is_certain=any(brokers[id].runs_kafka for id in ids)
            and all(is_among(server, controller_addresses) for server in servers),
        )
        for servers, ids in ids_by_servers.items()
    ]


async def _resolve_addresses(addresses: Collection[Address]) -> dict[Address, set[Address]]:
    """Returns each address together with the IP addresses that its name has here."""
    spellings = {address: {address} for address in addresses}

    async def look_up(address: Address) -> None:
        with trio.move_on_after(_LOOKUP_TIMEOUT_S), contextlib.suppress(OSError, UnicodeError):
            for *_, sockaddr in await trio.socket.getaddrinfo(address.host, address.port):
                spellings[address].add(Address(str(sockaddr[0]), address.port))

    async with trio.open_nursery() as nursery:
        for address in addresses:
            nursery.start_soon(look_up, address)
    return spellings


async def _brokers(
    session: Session, report: VoterReport, removed: ReplicaKey, controllers: Mapping[int, _Node]
) -> tuple[dict[int, _Node], list[_RemovalRisk]]:
    """Fetches the settings of the brokers that will not be voters, and reports those that do not respond.

    Only brokers that fetch the log count, because a cloned cluster still has the original's registrations.
    """
    ids = {key.id for key in report.observers if key in report.fetching and key.id not in report.voters}
    combined = {
        id: node
        for id, node in controllers.items()
        if id in {*ids, removed.id} and "broker" in node.values.get(_ROLES, "")
    }
    ids -= controllers.keys()
    addresses = await _broker_addresses(session) if ids else {}
    brokers = {}
    if addresses is not None:
        ids &= addresses.keys()
        brokers = await _describe_nodes(session, {id: addresses[id] for id in ids})
    unresponsive_ids = sorted(ids - brokers.keys())
    if not unresponsive_ids:
        return combined | brokers, []
    unchecked = _RemovalRisk(
        what=f"The bootstrap servers of node {listed(unresponsive_ids)} were not checked: "
        "this client could not read that configuration.",
        remedy=f"make sure that {_SERVERS} of each broker names a remaining voter",
    )
    return combined | brokers, [unchecked]


async def _broker_addresses(session: Session) -> dict[int, Address] | None:
    """Returns the brokers' addresses, or None if they are unknown.

    Kafka controllers do not list brokers, so the addresses are then read from the metadata log.
    """
    with contextlib.suppress(ExplainedError):
        cluster, _ = await session.brokers()
        if cluster.error_code is ErrorCode.none:
            return {broker.broker_id: Address(broker.host, broker.port) for broker in cluster.brokers}
    with (
        trio.move_on_after(session.timeout_ms / 1000),
        contextlib.suppress(ExplainedError, ReplayError, CorruptBatch, MalformedRecord),
    ):
        return await logged_addresses(session, await committed_image(session))
    return None


def _addresses(endpoints: Mapping[int, Endpoint]) -> dict[int, Address]:
    return {id: Address(endpoint.host, endpoint.port) for id, endpoint in endpoints.items()}


async def _describe_nodes(session: Session, addresses: Mapping[int, Address]) -> dict[int, _Node]:
    """Asks these nodes for their settings, and returns those that describe them."""
    nodes = {}
    ids = sorted(addresses)
    for first in range(0, len(ids), _MAX_CONCURRENT_REQUESTS):
        requests = {
            id: (addresses[id], settings_request(id, _KEYS))
            for id in ids[first : first + _MAX_CONCURRENT_REQUESTS]
        }
        described = {
            id: {config.name: config.value or "" for config in result.configs}
            for id, response in (await call_nodes(requests, session.request_options)).items()
            if not isinstance(response, Failure)
            for result in response.results
            if result.error_code is ErrorCode.none
        }
        versions = await call_nodes(
            {id: (addresses[id], API_VERSIONS) for id in described}, session.request_options
        )
        for id, values in described.items():
            if not isinstance(versions[id], Failure):
                nodes[id] = _Node(runs_kafka=_is_kafka_node(versions[id]), values=values)
    return nodes


def _is_kafka_node(versions: ApiVersionsResponse) -> bool:
    return versions.is_from_kafka_controller or any(api.api_key == _LIST_OFFSETS for api in versions.api_keys)
