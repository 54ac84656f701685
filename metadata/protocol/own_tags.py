"""Quorate's own tagged fields in Kafka's messages, and who gets them.

Kafka's nodes skip unknown tags (KIP-482), but some clients fail on them. So a response has own tags only if its
receiver is a node or a command of Quorate. Every release opens each connection, after authentication, with an
ApiVersions request that names this software.

A controller does not see the ApiVersions of a broker's client. Quorate's brokers get own tags in forwarded responses,
and remove them for other clients. Behind Kafka's brokers a command is recognised by its default client id.
"""

from typing import Any, Final

import attrs

OWN_TAG: Final = "own tag"
SOFTWARE_NAME: Final = "quorate"
"""The `client_software_name` of nodes and commands."""
COMMAND_CLIENT_ID: Final = "quorate-admin"


def own_tag(tag: int, kind: str, *, default: Any) -> Any:
    """A field that Kafka's definition of the message does not have. `kind` is kio's name of its type."""
    return attrs.field(default=default, metadata={OWN_TAG: (tag, kind)})
