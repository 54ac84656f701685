"""An operator's policies for the creation of topics and changes of configs (KIP-108, KIP-133; pure).

A policy is a class that the controllers' configuration names:

    class ThreeReplicas:
        def configure(self, configs: Mapping[str, str]) -> None:  # optional
            self.least = int(configs["default.replication.factor"])

        def validate(self, request: TopicToCreate) -> None:
            if request.replication_factor is not None and request.replication_factor < self.least:
                raise PolicyViolation(f"{request.name} needs {self.least} replicas")

`create.topic.policy.class.name` is `module.Class`, `module:Class`, or the name of an entry point in the
group `quorate.create_topic_policy`; likewise `alter.config.policy.class.name` and `quorate.alter_config_policy`. A
controller creates it without arguments at startup and passes the keys and values of its configuration file to
`configure`. The active controller calls `validate` in its event loop, after all of Kafka's own checks: it must be fast,
must not block, and must be deterministic. After any exception but PolicyViolation the client gets UNKNOWN_SERVER_ERROR
and the log a stack trace.
"""

from collections.abc import Mapping
from typing import Protocol

import attrs


class PolicyViolation(Exception):
    """The request is not allowed; the client gets POLICY_VIOLATION with this text."""


@attrs.frozen(kw_only=True)
class TopicToCreate:
    """A topic in a CreateTopics request. It has either both counts or the assignment."""

    name: str
    num_partitions: int | None
    replication_factor: int | None
    replicas_assignments: Mapping[int, tuple[int, ...]] | None
    """partition -> brokers, if the client chose them."""
    configs: Mapping[str, str]
    """The configs in the request, without inherited ones."""


@attrs.frozen(kw_only=True)
class ConfigsToAlter:
    """Changes of one resource's configs, or the configs of a new topic."""

    resource_type: int
    """2 a topic, 4 a broker, 16 client metrics, 32 a group."""
    resource_name: str
    """Empty: the default of all brokers."""
    configs: Mapping[str, str | None]
    """The new values; None for a key that the request deletes. Unchanged values are included only for brokers."""


class CreateTopicPolicy(Protocol):
    def validate(self, request: TopicToCreate) -> None:
        """
        Raises:
            PolicyViolation: this topic may not be created. The others of the same request may.
        """
        ...


class AlterConfigPolicy(Protocol):
    def validate(self, request: ConfigsToAlter) -> None:
        """
        Raises:
            PolicyViolation: these changes may not be made. Those of other resources may.
        """
        ...
