"""Reads what a restore's plan needs from the brokers, and carries out its steps with admin requests."""

from collections.abc import Awaitable, Callable, Sequence
from itertools import groupby
from typing import Any, Final

from quorate.admin.client.config_impact import broker_addresses, broker_layers
from quorate.admin.client.config_losses import Values, inherited
from quorate.admin.client.min_isr import MIN_ISR
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.permissions import Resource
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.configs.losses import LOSSES
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest, AlteredEntry, EntityData, OpData
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.plan import QuotaStep, Step, TopicStep

_STEPS_PER_REQUEST: Final = 200
"""Even if every config of each topic changes, a request stays below Kafka's limit of 10,000 records."""

Send = Callable[[Any], Awaitable[Any]]


async def read_defaults(session: Session, image: MetadataImage) -> list[Values]:
    """Returns the distinct values that topics inherit on the brokers, and none for a broker that does not tell."""
    brokers = [str(id) for id in image.cluster.brokers]
    layers = await broker_layers(session, await broker_addresses(ClusterReader(session)), MIN_ISR)
    values = [inherited(layers[id], (*LOSSES, MIN_ISR)) if id in layers else {} for id in sorted(brokers)]
    return [defaults for at, defaults in enumerate(values) if defaults not in values[:at]]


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
        case TopicStep():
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


def _resource(step: TopicStep) -> IncrementalAlterConfigsResource:
    configs = tuple(
        IncrementalAlterableConfig(
            name=key,
            config_operation=AlterOperation.DELETE if value is None else AlterOperation.SET,
            value=value,
        )
        for key, (_, value) in step.changes.items()
    )
    return IncrementalAlterConfigsResource(
        resource_type=ResourceType.TOPIC, resource_name=step.name, configs=configs
    )


def _entry(step: QuotaStep) -> AlteredEntry:
    return AlteredEntry(
        entity=tuple(EntityData(entity_type=kind, entity_name=name) for kind, name in step.entity),
        ops=tuple(
            OpData(key=key, value=value or 0.0, remove=value is None)
            for key, (_, value) in step.changes.items()
        ),
    )
