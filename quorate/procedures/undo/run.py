"""Reads what a restore's plan needs from the nodes, and carries out its steps with admin requests."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import groupby
from typing import Any, Final

from quorate.admin.client.config_impact import broker_addresses, broker_layers
from quorate.admin.client.config_losses import inherited
from quorate.admin.client.config_writes import write_configs
from quorate.admin.client.configs import described, node_configs_request
from quorate.admin.client.guardrails import REQUEST_ERRORS
from quorate.admin.client.min_isr import MIN_ISR
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.cluster.log_leader import Leader, find_leader
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.permissions import Resource
from quorate.metadata.configs.codes import AlterOperation, ConfigSource, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest, AlteredEntry, EntityData, OpData
from quorate.network.addresses import Address
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.broker_defaults import RISKY_KEYS
from quorate.procedures.undo.plan import ALLOW_EVERYONE, BrokerStep, NodeSettings, QuotaStep, Step, TopicStep

_STEPS_PER_REQUEST: Final = 200
"""Even if every config of each topic changes, a request stays below Kafka's limit of 10,000 records."""

_STATIC: Final = (ConfigSource.DEFAULT, ConfigSource.STATIC_BROKER)

Send = Callable[[Any], Awaitable[Any]]


async def read_settings(session: Session, image: MetadataImage, *, for_acls: bool = True) -> NodeSettings:
    """Asks the brokers for their defaults, and the nodes whether a resource without ACLs is open."""
    addresses = await broker_addresses(ClusterReader(session))
    layers = await broker_layers(session, addresses, MIN_ISR)
    brokers = sorted(map(str, image.cluster.brokers))
    values = [inherited(layers[id], RISKY_KEYS) if id in layers else {} for id in brokers]
    leader = await _leader(session) if for_acls or image.configs.guardrails else None
    allows_everyone = None
    if leader and for_acls:
        (allows_everyone,) = await _allow_everyone(session, {leader.node_id: leader.address})
    is_closed = allows_everyone is False and all(id in addresses for id in brokers)
    if is_closed:
        nodes = {int(id): addresses[id] for id in brokers}
        is_closed = all(value is False for value in await _allow_everyone(session, nodes))
    return NodeSettings(
        defaults=[defaults for at, defaults in enumerate(values) if defaults not in values[:at]],
        static={
            id: inherited({source: configs.get(source, {}) for source in _STATIC}, RISKY_KEYS)
            for id, configs in layers.items()
        },
        allows_everyone=allows_everyone,
        is_closed=is_closed,
        ignores_guardrails=leader is not None and leader.is_kafka,
    )


async def _leader(session: Session) -> Leader | None:
    try:
        return await find_leader(session)
    except REQUEST_ERRORS:
        return None


async def _allow_everyone(session: Session, nodes: Mapping[int, Address]) -> list[bool | None]:
    """Returns each node's value. Kafka does not define the key: it omits it if it is not set, and else hides it."""
    responses = await session.call_each(nodes, lambda id: node_configs_request(id, ALLOW_EVERYONE))
    texts = (
        None if configs is None else configs.get(ALLOW_EVERYONE, "false")
        for configs in map(described, responses.values())
    )
    return [{"true": True, "false": False}.get((text or "").lower()) for text in texts]


async def write(session: Session, request: Any) -> Any:
    """Sends a request of `run_steps`."""
    is_of_configs = isinstance(request, IncrementalAlterConfigsRequest)
    return await (write_configs(session, request) if is_of_configs else session.write(request))


async def run_steps(send: Send, steps: Sequence[Step], results: list[Any]) -> None:
    """Sends the steps in order, and appends the response's item for each. A failed call raises its error.

    A request holds steps of only one phase, because the controller may reject some of them and accept the others. After
    a rejected ACL, no later request is sent: it is safe only after all earlier ones.
    """
    for _, phase in groupby(steps, _phase):
        for part in in_parts([*phase], _STEPS_PER_REQUEST):
            items = await _send(send, part)
            results += items
            if isinstance(part[0], AclStep) and any(item.error_code is not ErrorCode.none for item in items):
                return


def _phase(step: Step) -> object:
    if isinstance(step, AclStep):
        return step.adds, step.acl.permission_type, step.acl.resource_type == Resource.CLUSTER
    return type(step)


async def _send(send: Send, steps: Sequence[Any]) -> list[Any]:
    match steps[0]:
        case TopicStep() | BrokerStep():
            response = await send(IncrementalAlterConfigsRequest(resources=tuple(map(_resource, steps))))
            by_name = {item.resource_name: item for item in response.responses}
            return [by_name[step.name] for step in steps]
        case QuotaStep():
            response = await send(AlterClientQuotasRequest(entries=tuple(map(_entry, steps))))
            by_entity = {
                frozenset((part.entity_type, part.entity_name) for part in item.entity): item
                for item in response.entries
            }
            return [by_entity[frozenset(step.entity)] for step in steps]
        case AclStep(adds=True):
            creations = tuple(convert_acl(step.acl, AclCreation) for step in steps)
            return [*(await send(CreateAclsRequest(creations=creations))).results]
        case _:
            filters = tuple(convert_acl(step.acl, DeleteAclsFilter) for step in steps)
            return [
                next((acl for acl in item.matching_acls if acl.error_code is not ErrorCode.none), item)
                for item in (await send(DeleteAclsRequest(filters=filters))).filter_results
            ]


def _resource(step: TopicStep | BrokerStep) -> IncrementalAlterConfigsResource:
    configs = tuple(
        IncrementalAlterableConfig(
            name=key,
            config_operation=AlterOperation.DELETE if value is None else AlterOperation.SET,
            value=value,
        )
        for key, (_, value) in step.changes.items()
    )
    kind = ResourceType.TOPIC if isinstance(step, TopicStep) else ResourceType.BROKER
    return IncrementalAlterConfigsResource(resource_type=kind, resource_name=step.name, configs=configs)


def _entry(step: QuotaStep) -> AlteredEntry:
    return AlteredEntry(
        entity=tuple(EntityData(entity_type=kind, entity_name=name) for kind, name in step.entity),
        ops=tuple(
            OpData(key=key, value=value or 0.0, remove=value is None)
            for key, (_, value) in step.changes.items()
        ),
    )
