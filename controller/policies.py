"""The public interface of policies for topic creation and configuration changes (KIP-108, KIP-133; pure)."""

from collections.abc import Mapping
from typing import Protocol

import attrs


class PolicyViolation(Exception):
    """The request is not allowed; the client gets POLICY_VIOLATION with this text."""


@attrs.frozen(kw_only=True)
class TopicToCreate:
    """A topic in a CreateTopics request. It has either both counts or an explicit replica assignment."""

    name: str
    """The topic name."""
    num_partitions: int | None
    """The number of partitions, or None with an explicit assignment."""
    replication_factor: int | None
    """The replication factor, or None with an explicit assignment."""
    replicas_assignments: Mapping[int, tuple[int, ...]] | None
    """The broker ids by partition number, if the client chose them."""
    configs: Mapping[str, str]
    """The configs in the request, without inherited ones."""


@attrs.frozen(kw_only=True)
class ConfigsToAlter:
    """Changes of one resource's configs, or the configs of a new topic."""

    resource_type: int
    """Kafka's resource type, which is 2 for a topic, 4 for a broker, 16 for client metrics and 32 for a group."""
    resource_name: str
    """The resource's name. It is empty for the cluster-wide broker defaults."""
    configs: Mapping[str, str | None]
    """The new values; None for a key that the request deletes. Unchanged values are included only for brokers."""


class CreateTopicPolicy(Protocol):
    """The protocol of a policy that can reject new topics (KIP-108).

    Set `create.topic.policy.class.name` to `module.Class`, `module:Class`, or the name of an entry point in the group
    `quorate.create_topic_policy`. At startup, a controller instantiates the class without arguments and passes the
    settings of its configuration file to the optional `configure` method.

    The active controller calls `validate` after all of Kafka's own checks: in its event loop or, for an expensive
    request, in a worker thread. The method must be fast and deterministic, and must not block. If it raises anything
    but `PolicyViolation`, the client gets UNKNOWN_SERVER_ERROR and the controller logs a stack trace.

    Example::

        class EnoughReplicas:
            def configure(self, configs):
                self.minimum = int(configs["default.replication.factor"])

            def validate(self, request):
                factor = request.replication_factor
                if factor is not None and factor < self.minimum:
                    raise PolicyViolation(f"{request.name} needs {self.minimum} replicas")
    """

    def validate(self, request: TopicToCreate) -> None:
        """Checks one topic, and returns normally to allow it.

        Args:
            request: The topic to be created.

        Raises:
            PolicyViolation: The topic may not be created. Other topics in the same request are not affected.
        """
        ...


class AlterConfigPolicy(Protocol):
    """The protocol of a policy that can reject configuration changes (KIP-133).

    It is loaded and called like a `CreateTopicPolicy`. The setting is `alter.config.policy.class.name`, and the entry
    point group is `quorate.alter_config_policy`.

    Example::

        class FiniteRetention:
            def validate(self, request):
                if request.configs.get("retention.ms") == "-1":
                    raise PolicyViolation("unlimited retention is not allowed")
    """

    def validate(self, request: ConfigsToAlter) -> None:
        """Checks the changes to one resource, and returns normally to allow them.

        Args:
            request: The resource and its new values.

        Raises:
            PolicyViolation: The changes are not allowed. Other resources in the same request are not affected.
        """
        ...
