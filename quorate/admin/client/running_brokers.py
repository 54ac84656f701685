"""Checks that running brokers apply their dynamic configs, for `quorum status` and before reassignments. Also finds
brokers that still have the log cleanup delays that `migrate offline prepare` configured.

A KRaft broker rejects all dynamic configs if one is too far from its static configuration (`kafka_disks`), and says
so only in its own log. It then applies its static retention, and as a leader makes its followers delete too.
`prepare` prevents that for the migrated brokers, but not for one that is added later, or whose configuration is
rewritten.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.configs import node_configs_request
from quorate.admin.client.hold import HOLD, HOLD_MS
from quorate.admin.client.node_state import listed_registrations, probe_brokers
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.session import Session, call_nodes
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.configs.keys import GUARDRAIL_PREFIX, key_for
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.metadata.protocol.configs import (
    DescribeConfigsResourceResult,
)
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.connection import CallFailed, Failure

REMEDY: Final = "write the dynamic values into that broker's configuration, and restart it"

_DYNAMIC: Final = (ConfigSource.DYNAMIC_BROKER, ConfigSource.DYNAMIC_DEFAULT_BROKER)
_REQUEST_ERRORS: Final = (NoResponse, CallFailed, RequestRejected)
_ALWAYS_SET: Final = "min.insync.replicas"
"""A default that the controller sets itself for eligible leader replicas, and that no broker rejects."""

_Configs = Sequence[DescribeConfigsResourceResult]
_ConfigsByBroker = dict[int, _Configs | str]
"""By broker: its configs, or why it could not be asked."""


@attrs.frozen(kw_only=True)
class BrokerFindings:
    """Messages about brokers that rejected their dynamic configs, could not be asked, or still delay log cleanup."""

    rejections: tuple[str, ...]
    unasked: tuple[str, ...]
    holds: tuple[str, ...]


def observer_ids(view: QuorumView) -> set[int]:
    """Returns the ids of the brokers that fetch from this quorum.

    Only these are asked, because a cluster that was made from a copy also lists the brokers of the original.
    """
    observers = {
        replica.id for replica in view.replicas if replica.role == "observer" and replica.id is not None
    }
    # An observer with a voter's id is that controller's former or next directory.
    return set() if view.is_ensemble else observers.difference(voter.id for voter in view.voters)


async def with_broker_notes(session: Session, view: QuorumView) -> QuorumView:
    """Returns the quorum status with a note for each unfenced broker that this host cannot connect to."""
    if not (observers := observer_ids(view)):
        return view
    try:
        brokers = await read_brokers(session)
        probes = await probe_brokers(
            session, listed_registrations(brokers), observers & brokers.running.keys()
        )
    except ExplainedError:  # the quorum's status needs no list of brokers
        return view
    notes = (
        f"Broker {id} at {brokers.running[id]} is {probe.state}."
        for id, probe in probes.items()
        if probe.cannot_connect
    )
    return attrs.evolve(view, broker_notes=tuple(notes))


async def with_broker_findings(session: Session, view: QuorumView) -> QuorumView:
    """Returns the quorum status with the brokers' config problems added."""
    if not (observers := observer_ids(view)):
        return view
    findings = await check_brokers(session, observers)
    return attrs.evolve(
        view,
        remarks=(*view.remarks, *(f"{rejection}; {REMEDY}" for rejection in findings.rejections)),
        warnings=(*view.warnings, *findings.unasked, *findings.holds),
    )


async def check_brokers(session: Session, ids: Collection[int]) -> BrokerFindings:
    """Checks the configs that these brokers run with. Ids of unregistered brokers are ignored."""
    configs_by_broker = await _describe_brokers(session, ids)
    # A broker stores a change a moment before it applies it, so a difference must show twice.
    configs_by_broker |= await _describe_brokers(
        session,
        [id for id, configs in _described(configs_by_broker).items() if any(rejected_values(configs))],
    )
    rejections, delaying_cleanup = [], []
    for id, configs in _described(configs_by_broker).items():
        if rejected := ", ".join(rejected_values(configs)):
            rejections.append(f"broker {id} has rejected its dynamic configs: {rejected}")
        if delays_log_cleanup(configs):
            delaying_cleanup.append(id)
    unchecked = tuple(
        f"broker {id} could not be asked whether it applies the cluster's dynamic configs: {why}"
        for id, why in configs_by_broker.items()
        if isinstance(why, str)
    )
    if unchecked and not await _may_have_defaults(session):
        unchecked = ()
    cleanup_warning = (
        f"brokers {', '.join(map(str, delaying_cleanup))} still delay compaction and the deletion of segments, as "
        "`migrate offline prepare` has set them to: once `verify` has passed, "
        f"remove {' and '.join(HOLD)} from their configurations"
    )
    return BrokerFindings(
        rejections=tuple(rejections), unasked=unchecked, holds=(cleanup_warning,) if delaying_cleanup else ()
    )


def rejected_values(configs: _Configs) -> Iterator[str]:
    """Yields a message for each dynamic config that the broker has stored but not applied.

    Kafka describes the stored value as the first synonym, even while another value is in effect.
    """
    for config in configs:
        key = key_for(ResourceType.BROKER, config.name)
        if key is None or config.is_sensitive or not config.synonyms:
            continue
        stored = config.synonyms[0]
        if stored.source not in _DYNAMIC or stored.name != config.name or stored.value is None:
            continue
        if key.canonical(config.value or "") != key.canonical(stored.value):
            yield f"{config.name} is {config.value or 'not set'} instead of {stored.value}"


def delays_log_cleanup(configs: _Configs) -> bool:
    """Tells whether the broker still has the log cleanup delays that `migrate offline prepare` configured."""
    in_file = {
        config.name: config.value for config in configs if config.config_source == ConfigSource.STATIC_BROKER
    }
    return all(in_file.get(key) == str(HOLD_MS) for key in HOLD)


def _described(configs_by_broker: _ConfigsByBroker) -> Mapping[int, _Configs]:
    return {id: configs for id, configs in configs_by_broker.items() if not isinstance(configs, str)}


async def _describe_brokers(session: Session, ids: Collection[int]) -> _ConfigsByBroker:
    if not ids:
        return {}
    try:
        cluster, _ = await session.brokers()
    except _REQUEST_ERRORS:
        cluster = None
    if cluster is None or cluster.error_code is not ErrorCode.none:
        return dict.fromkeys(
            sorted(ids), "its address is unknown, or it is a standby; name a broker with --bootstrap"
        )
    brokers = [broker for broker in cluster.brokers if broker.broker_id in ids]
    configs_by_broker: _ConfigsByBroker = {
        broker.broker_id: "it is fenced" for broker in brokers if broker.is_fenced
    }
    requests = {
        broker.broker_id: (
            Address(broker.host, broker.port),
            node_configs_request(broker.broker_id, synonyms=True),
        )
        for broker in brokers
        if not broker.is_fenced
    }
    for id, response in (await call_nodes(requests, session.request_options)).items():
        if isinstance(response, Failure):
            configs_by_broker[id] = response.text
            continue
        for result in response.results:
            is_described = result.error_code is ErrorCode.none
            configs_by_broker[id] = result.configs if is_described else result.error_code.name.upper()
    return dict(sorted(configs_by_broker.items()))


async def _may_have_defaults(session: Session) -> bool:
    """Tells whether the cluster may have dynamic broker defaults. Without them, a new broker has nothing to reject."""
    try:
        response = await session.read(node_configs_request(""))
    except _REQUEST_ERRORS:
        return True
    if any(result.error_code is not ErrorCode.none for result in response.results):
        return True
    return any(config.name != _ALWAYS_SET for result in response.results for config in result.configs)


async def has_guardrails(session: Session) -> bool:
    """Tells whether this client can see a guardrail. It spares `quorum status` the imports for parsing them."""
    try:
        response = await session.client.call_any(node_configs_request(""), session.timeout_ms)
    except _REQUEST_ERRORS:
        return False
    return any(
        config.name.startswith(GUARDRAIL_PREFIX) for result in response.results for config in result.configs
    )
