"""Defines and validates a broker's configuration: the keys that brokers share with controllers, and its own, such as
those for registration, heartbeats and controlled shutdown.

A lightweight broker stores only metadata, so Kafka's keys for topic data are ignored with a warning.
"""

from typing import ClassVar

import attrs

from quorate.metadata.configs.codes import ConfigType
from quorate.server.config.node import NodeConfig
from quorate.server.config.settings import Reader, at_least, own_setting, setting


@attrs.frozen(kw_only=True)
class BrokerConfig(NodeConfig):
    """A broker's configuration. Settings that Kafka also has keep their meaning and defaults."""

    ROLE: ClassVar[str] = "broker"

    rack: str | None = setting("broker.rack")
    heartbeat_interval_ms: int = setting("broker.heartbeat.interval.ms", allowed=at_least(1), unit="ms")
    session_timeout_ms: int = setting("broker.session.timeout.ms", allowed=at_least(1), unit="ms")
    initial_registration_timeout_ms: int = setting(
        "initial.broker.registration.timeout.ms", allowed=at_least(1), unit="ms"
    )
    controlled_shutdown_enable: bool = setting("controlled.shutdown.enable")
    auto_create_topics_enable: bool = setting("auto.create.topics.enable")

    auto_format: bool = own_setting(
        "auto.format",
        ConfigType.BOOLEAN,
        "false",
        "Whether a broker formats its empty directory, with the cluster id that the controllers report.",
    )
    controlled_shutdown_grace_ms: int = own_setting(
        "controlled.shutdown.grace.ms",
        ConfigType.INT,
        "30000",
        "How long a broker waits for the controlled shutdown to complete before it stops anyway.",
        allowed=at_least(1),
        unit="ms",
    )

    @classmethod
    def check(cls, reader: Reader) -> None:
        heartbeat_ms = reader.values.get("broker.heartbeat.interval.ms")
        session_ms = reader.values.get("broker.session.timeout.ms")
        if heartbeat_ms is not None and session_ms is not None and heartbeat_ms * 2 > session_ms:
            reader.warn(
                "broker.heartbeat.interval.ms",
                f"at {heartbeat_ms} ms, two heartbeats do not fit into broker.session.timeout.ms ({session_ms} ms, "
                "which the controllers enforce): one lost heartbeat fences this broker",
            )
