"""Rejects the dynamic security configs of Quorate nodes, which take these settings only from their files (pure).

If such a config were stored, the request would succeed, but the node would still admit the clients that the change was
meant to keep out.
"""

from collections.abc import Iterable
from typing import Final

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import reject
from quorate.controller.wording import one_line
from quorate.metadata.configs.keys import AUTHORIZER_KEYS, base_name
from quorate.metadata.configs.validation import broker_id_of
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId

_PREFIXES: Final = (
    *AUTHORIZER_KEYS, "ssl.", "sasl.", "principal.builder.", "listeners", "listener.security.",
    "max.connections.per.ip", "connections.max.reauth.", "zookeeper.", "quorate.",
)  # fmt: skip


def check_applicable(context: Context, name: str, keys: Iterable[str]) -> None:
    """Rejects the security keys that a request sets on the BROKER resource `name`, if Quorate would ignore them.

    Raises:
        RequestRejected: INVALID_CONFIG.
    """
    node_id = broker_id_of(name)
    if node_id is not None and not _is_quorate(context, node_id):
        return
    # Cluster-wide limits of connections are meant for Kafka brokers, and TLS and SASL have no cluster-wide values.
    prefixes = AUTHORIZER_KEYS if node_id is None else _PREFIXES
    for key in keys:
        if base_name(key).startswith(prefixes):
            reject(
                ErrorCode.invalid_config,
                f"A Quorate node does not apply {one_line(key)} dynamically. Set it in the node's configuration, and "
                "restart the node. A keystore or truststore that is replaced in place is reloaded automatically.",
            )


def _is_quorate(context: Context, node_id: NodeId) -> bool:
    if (broker := context.broker(node_id)) is not None:
        return broker.is_lightweight
    if node_id in context.voters.last.ids:
        return node_id not in context.kafka_voter_ids()
    controller = context.image.cluster.registered_controllers.get(node_id)
    return node_id == context.config.node_id or (controller is not None and controller.is_quorate)
