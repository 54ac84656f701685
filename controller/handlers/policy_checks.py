"""Applies the configured create-topic and alter-config policies to a request, and turns an objection into
POLICY_VIOLATION (KIP-108, KIP-133; pure). A migration from ZooKeeper adds a policy of its own.
"""

from collections.abc import Callable
from typing import Final

import attrs

from quorate.controller.handlers.result import reject
from quorate.controller.policies import (
    AlterConfigPolicy,
    ConfigsToAlter,
    CreateTopicPolicy,
    PolicyViolation,
    TopicToCreate,
)
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.changes import Changes
from quorate.metadata.image.image import MetadataImage


@attrs.frozen
class Policies:
    """The policies of a controller. None: everything is allowed."""

    create_topic: CreateTopicPolicy | None = None
    alter_config: AlterConfigPolicy | None = None
    dual_write: Callable[[MetadataImage, MetadataImage, Changes], None] | None = None
    """Rejects the changes from one image to the next if ZooKeeper cannot store them. Only a migration has it."""

    def check_topic(self, request: TopicToCreate) -> None:
        """Applies the create topic policy. Raises `RequestRejected` with POLICY_VIOLATION if it objects."""
        if self.create_topic is not None:
            _validate(self.create_topic.validate, request)

    def check_configs(self, request: ConfigsToAlter) -> None:
        """Applies the alter config policy. Raises `RequestRejected` with POLICY_VIOLATION if it objects."""
        if self.alter_config is not None:
            _validate(self.alter_config.validate, request)


def _validate[Request](validate: Callable[[Request], None], request: Request) -> None:
    try:
        validate(request)
    except PolicyViolation as violation:
        reject(ErrorCode.policy_violation, str(violation))
    except SystemExit as error:  # like any other bug in a policy, this fails only the request
        raise RuntimeError("the policy called sys.exit") from error


NO_POLICIES: Final = Policies()
