"""Predicts which config changes of a restore a guardrail refuses, with the controller's own check (pure).

It assumes that the controller's configuration has Kafka's defaults. So a restore only warns.
"""

import contextlib
from collections.abc import Mapping

import attrs

from quorate.metadata.errors import RequestRejected
from quorate.metadata.image.guardrails import Guardrails, Violation
from quorate.metadata.image.image import MetadataImage
lazy from quorate.controller.handlers.guardrails import ConfigGuard


@attrs.frozen
class _UnknownController:
    node_id: int = -1
    static: Mapping[str, str] = attrs.Factory(dict)


@attrs.frozen
class _Context:
    image: MetadataImage
    guardrails: Guardrails
    config: _UnknownController = attrs.Factory(_UnknownController)
    violations: list[Violation] = attrs.Factory(list)


def violation(
    image: MetadataImage, resource: tuple[int, str], values: Mapping[str, str | None]
) -> Violation | None:
    """Returns the guardrail that refuses these values for a topic or a broker, if any. None deletes a key."""
    context = _Context(image, image.configs.guardrails)
    if context.guardrails:
        with contextlib.suppress(RequestRejected):
            ConfigGuard(context).admit(resource, values)
    return next(iter(context.violations), None)
