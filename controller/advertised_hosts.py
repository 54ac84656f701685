"""Chooses the host that a controller advertises for a wildcard listener that `advertised.listeners` omits (shell).

The configuration's default is the machine's host name, which other nodes often cannot resolve. So the controller
prefers its host in the voter set, and then the one in its list of voters. The host name replaces these only if
it resolves, and they are loopback addresses or belong to a machine from which the controller has moved.
"""

import contextlib
import socket
from collections.abc import Sequence

import attrs
import structlog
import trio

from quorate.controller.config import ControllerConfig
from quorate.metadata.ids import Endpoint
from quorate.network.addresses import is_loopback
from quorate.network.lookups import is_ip_address
from quorate.raft.bootstrap.reports import STATIC_VOTERS_KEY, VOTERS_KEY

_log = structlog.get_logger("controller")


async def with_advertised_hosts(
    config: ControllerConfig, stored: Sequence[Endpoint] = ()
) -> ControllerConfig:
    """Returns the configuration with the result of `advertised_endpoints`."""
    if not config.unadvertised_wildcards:
        return config
    endpoints = await trio.to_thread.run_sync(advertised_endpoints, config, stored, abandon_on_cancel=True)
    return attrs.evolve(config, advertised_listeners=endpoints)


def advertised_endpoints(config: ControllerConfig, stored: Sequence[Endpoint] = ()) -> tuple[Endpoint, ...]:
    """Returns the endpoints to advertise. `stored` is the controller's entry in the voter set. It may wait for DNS."""
    endpoints = {endpoint.name: endpoint for endpoint in config.advertised_listeners}
    stored_hosts = {endpoint.name: endpoint.host for endpoint in stored}
    wildcards = config.unadvertised_wildcards
    listed_host = _listed_host(config) if config.controller_listener_names[0] in wildcards else None
    for name in wildcards:
        known_hosts = [host for host in (stored_hosts.get(name), listed_host) if host]
        host = _choose_host(config, known_hosts, endpoints[name].host)
        endpoints[name] = attrs.evolve(endpoints[name], host=host)
    return tuple(endpoints.values())


def with_listed_address(config: ControllerConfig) -> ControllerConfig:
    """Replaces an advertised loopback address by the controller's entry in controller.quorum.voters.

    Kafka's static voters reach each other by that list, so such configurations exist. A dynamic quorum would
    publish the loopback address, and a voter with a new disk would not recognize its former entry.
    """
    first = _first(config, config.advertised_listeners)
    host = _listed_host(config) if config.static_voters else None
    is_local = is_loopback(_first(config, config.listeners).host)
    if host is None or is_loopback(host) or is_local or not is_loopback(first.host):
        return config
    listed = attrs.evolve(first, host=host)
    endpoints = tuple(listed if endpoint == first else endpoint for endpoint in config.advertised_listeners)
    return attrs.evolve(config, advertised_listeners=endpoints)


def warn_of_loopback_voter(config: ControllerConfig) -> None:
    """Warns if other machines can reach the first listener, but the voter is advertised or listed on loopback."""
    listener, advertised = _first(config, config.listeners), _first(config, config.advertised_listeners)
    listed_host = _listed_host(config)
    if is_loopback(listener.host):
        return
    if is_loopback(advertised.host):
        problem = (
            f"advertises the loopback address {advertised.host}, so brokers on other machines or in other "
            "containers will connect to themselves, whatever their own list of voters says"
        )
    elif listener.name in config.unadvertised_wildcards and listed_host and is_loopback(listed_host):
        key = VOTERS_KEY if config.bootstrap_voters else STATIC_VOTERS_KEY
        problem = (
            f"has the loopback address {listed_host} in {key}, so it advertises {advertised.host}, "
            "which all other nodes must be able to reach"
        )
    else:
        return
    _log.warning(
        problem,
        node=config.node_id,
        what_to_do="set advertised.listeners to an address at which all nodes reach this controller",
    )


def warn_of_replaced_host(config: ControllerConfig, stored: Sequence[Endpoint]) -> None:
    """Warns if the controller assumes that it has moved, because NAT or a DNS outage can look the same."""
    advertised = {endpoint.name: endpoint.host for endpoint in config.advertised_listeners}
    for old in stored:
        is_replaced = old.name in config.unadvertised_wildcards and advertised[old.name] != old.host
        if is_replaced and not is_loopback(old.host):
            _log.warning(
                f"advertises {advertised[old.name]} instead of its stored host {old.host}, "
                "which does not resolve to this machine",
                node=config.node_id,
                what_to_do=f"to keep the stored host, add {old} to advertised.listeners",
            )


def _choose_host(config: ControllerConfig, known_hosts: Sequence[str], host_name: str) -> str:
    for host in known_hosts:
        if not is_loopback(host) and (host == host_name or _is_current(config, host)):
            return host
    return known_hosts[0] if known_hosts and not _resolve(host_name) else host_name


def _is_current(config: ControllerConfig, host: str) -> bool:
    """Tells whether a host still leads to this controller. Behind NAT, only the configuration can say so.

    After a move, the bootstrap servers name the new machine, while the list of initial voters may be outdated.
    An IP address is never the default, so it counts as listed even after the list was removed.
    """
    servers = [server.host for server in config.bootstrap_servers if not is_loopback(server.host)]
    if host in servers or _is_this_machine(host):
        return True
    listed_host = _listed_host(config)
    was_chosen = host == listed_host if listed_host else is_ip_address(host)
    return was_chosen and not any(map(_is_this_machine, servers))


def _listed_host(config: ControllerConfig) -> str | None:
    port = _first(config, config.listeners).port
    own = [voter.address for voter in config.listed_voters if voter.id == config.node_id]
    return own[0].host if own and own[0].port == port else None


def _first(config: ControllerConfig, endpoints: Sequence[Endpoint]) -> Endpoint:
    return next(endpoint for endpoint in endpoints if endpoint.name == config.controller_listener_names[0])


def _is_this_machine(host: str) -> bool:
    for family, address in _resolve(host):
        with contextlib.suppress(OSError), socket.socket(family) as probe:
            probe.bind(address)
            return True
    return False


def _resolve(host: str) -> list[tuple[int, tuple[object, ...]]]:
    try:
        return [
            (family, address) for family, *_, address in socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
        ]
    except OSError, UnicodeError:
        return []
