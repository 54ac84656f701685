"""Computes the metadata that the steps of a restore lead to (pure)."""

import uuid
from collections.abc import Iterable, Iterator

from quorate.metadata import records as r
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.plan import QuotaStep, Step, TopicStep


def after_steps(image: MetadataImage, steps: Iterable[Step]) -> MetadataImage:
    """Returns the image after the steps. The log is not read again: they may have taken the right to that away."""
    delta = MetadataDelta(image)
    delta.replay_all(record for step in steps for record in _records(image, step))
    return delta.apply(image.provenance)


def _records(image: MetadataImage, step: Step) -> Iterator[r.AnyRecord]:
    if isinstance(step, AclStep) and step.adds:
        yield convert_acl(
            step.acl, r.AccessControlEntryRecord, id=uuid.uuid5(uuid.NAMESPACE_OID, repr(step.acl))
        )
    elif isinstance(step, AclStep):
        yield r.RemoveAccessControlEntryRecord(id=image.acls.ids[step.acl])
    elif isinstance(step, QuotaStep):
        entity = tuple(r.QuotaEntity(entity_type=kind, entity_name=name) for kind, name in step.entity)
        for key, (_, value) in step.changes.items():
            yield r.ClientQuotaRecord(entity=entity, key=key, value=value or 0.0, remove=value is None)
    else:
        kind = TOPIC if isinstance(step, TopicStep) else BROKER
        for key, (_, value) in step.changes.items():
            yield r.ConfigRecord(resource_type=kind, resource_name=step.name, name=key, value=value)
