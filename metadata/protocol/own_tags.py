"""Declares Quorate's own tagged fields in Kafka's messages, and identifies the clients that may receive them.

Kafka nodes skip unknown tags (KIP-482), but some clients fail on them. A response therefore includes these fields
only for a Quorate node or command. In every release, those name their software in the ApiVersions request that
follows authentication.

A controller does not see the ApiVersions request of a broker's client. Quorate brokers receive the fields in
forwarded responses, and remove them for other clients. Behind a Kafka broker, a command is recognised by its
default client id.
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
