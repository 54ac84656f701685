"""Proves that a port belongs to a Kafka broker and not to a proxy, by probing it while the registration is delayed.

A Kafka broker opens its ports only after it has registered, whereas a proxy accepts connections from the start. So if a
port refuses connections while the registration waits, and accepts them later, the broker itself has opened it. The
controller records each such port as a *marker*: an extra feature in the registration, which later leaders read.

Safety rule: only a marked port counts for early fencing. Otherwise the restart of a proxy would look like a crash, and
the live broker would acknowledge acks=1 writes that it truncates later.

The registration waits once, for at most 0.5 s. A broker has no proof if it registered under a Kafka controller or
Quorate 0.8.0 or earlier, while early fencing was off or probes were dropped, or from another source address than it has
now. Nor has one that gave up on its request during the probe.
"""

import ipaddress
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from quorate.controller.engine.events import PortsProbed, PortState, Probe
from quorate.controller.engine.requests import PendingRequest, RequestQueue
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage
from quorate.metadata.protocol.brokers import Feature, Listener
from quorate.metadata.records import BrokerEndpoint
from quorate.metadata.records.features import LIGHTWEIGHT, OWN_PORT_PREFIX

MAX_PORTS: Final = 8
"""A broker with more listeners is not probed."""
MAX_REGISTRATION_PROBES: Final = 32
"""The most registration probes in flight. The detector has its own limit, so these never delay a failover."""


def ports_to_probe(listeners: Sequence[Listener | BrokerEndpoint], host: str) -> tuple[int, ...]:
    """Returns the ports of the listeners, or none if they are too many or the host is not a numeric address."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return ()
    if len(listeners) > MAX_PORTS:
        return ()
    return tuple(sorted({listener.port for listener in listeners if listener.port > 0}))


def source_host(pending: PendingRequest) -> str:
    """Returns the address to probe, or "" for a forwarded request, whose sender could have claimed any address."""
    return pending.client_host if pending.direct else ""


def is_proven(broker: BrokerRegistration, host: str, port: int) -> bool:
    """Tells whether early fencing may rely on this port. A lightweight broker has no messages, and needs no marker."""
    return broker.is_lightweight or _marker(host, port) in broker.features


def without_markers(pending: PendingRequest) -> PendingRequest:
    """Removes any port markers from a registration request, because only the controller may add them."""
    features = [sent for sent in pending.request.features if not sent.name.startswith(OWN_PORT_PREFIX)]
    return _with_features(pending, features)


def needs_probe(pending: PendingRequest, cluster_id: str, cluster: ClusterImage) -> bool:
    """Tells whether a registration comes from a new Kafka process of this cluster that can be probed.

    A repeated registration is not held. Otherwise a broker whose request timeout is shorter than a dropped probe would
    never get a response.
    """
    request = pending.request
    registered = cluster.broker(request.broker_id)
    if registered is not None and registered.incarnation_id == request.incarnation_id:
        return False
    if request.cluster_id != cluster_id or any(feature.name == LIGHTWEIGHT for feature in request.features):
        return False
    return bool(ports_to_probe(request.listeners, source_host(pending)))


class RegistrationProbes:
    """The registration requests that are delayed until their brokers' ports have been probed.

    Each request gets a probe of its own, because the result is valid only if the request's connection stayed open.
    """

    def __init__(self) -> None:
        self.waiting = RequestQueue()
        """The registrations whose probes have not started."""
        self.in_flight: dict[Probe, PendingRequest] = {}

    def __iter__(self) -> Iterator[PendingRequest]:
        yield from self.in_flight.values()
        yield from self.waiting

    def start_probes(self) -> tuple[list[Probe], list[PendingRequest]]:
        """Returns the probes that the limit allows to start now, and the registrations that are dropped instead.

        A registration whose connection has closed is dropped. It could get no marker, and if it were written, the
        broker's repetition would not be probed. No broker starves: a dropped registration takes no probe, and one whose
        probe has started is never dropped, however long that takes.
        """
        started: list[Probe] = []
        dropped: list[PendingRequest] = []
        while self.waiting and len(self.in_flight) < MAX_REGISTRATION_PROBES:
            pending = self.waiting.popleft()
            if not pending.connected():
                dropped.append(pending)
                continue
            request, host = pending.request, source_host(pending)
            probe = Probe(request.broker_id, host, ports_to_probe(request.listeners, host))
            self.in_flight[probe] = pending
            started.append(probe)
        return started, dropped

    def release(self, event: PortsProbed) -> PendingRequest:
        """Removes and returns the probe's registration, with a marker for each port that refused.

        Safety rule: a registration whose connection has closed gets no marker. The refusal may then have come from a
        proxy that was restarting.
        """
        probe = event.probe
        pending = self.in_flight.pop(probe)
        if not pending.connected():
            return pending
        markers = [
            Feature(name=_marker(probe.host, port), min_supported_version=1, max_supported_version=1)
            for port in probe.ports
            if event.states.get(port) is PortState.REFUSED
        ]
        return _with_features(pending, [*pending.request.features, *markers])


def _marker(host: str, port: int) -> str:
    return f"{OWN_PORT_PREFIX}{host}:{port}"


def _with_features(pending: PendingRequest, features: Sequence[Feature]) -> PendingRequest:
    return attrs.evolve(pending, request=attrs.evolve(pending.request, features=tuple(features)))
