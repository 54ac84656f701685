"""Imports at a node's start what commands import only on first use, but a node may first need in an incident.

A later import would block the event loop during a failover, fail without a free file descriptor, and load another
release's code after an upgrade in place.
"""

import traceback
from typing import Final

import quorate.metadata.image.kafka_flats
import quorate.metadata.image.kafka_pages
import quorate.network.old_quorum  # noqa: F401
from quorate.metadata.protocol.schemas import load_request_schema, load_response_schema
from quorate.metadata.protocol.table import APIS, Access

_HANDSHAKES: Final = ("ApiVersions", "SaslHandshake", "SaslAuthenticate")


def import_for_incidents() -> None:
    _import_schemas()
    # Python imports a part of its formatter on first use. An error there would end a node that could survive a bug.
    traceback.format_exception(AttributeError(name="misspelled", obj=traceback))


def _import_schemas() -> None:
    """Imports every version of the messages between nodes. A peer of an older Kafka release may join at any time."""
    for api in APIS.values():
        if api.access is Access.CLUSTER_ACTION or api.family == "raft" or api.name in _HANDSHAKES:
            for version in range(api.first, api.last + 1):
                load_request_schema(api.key, version)
                load_response_schema(api.key, version)
