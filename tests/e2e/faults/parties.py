"""Who calls a controller's proxy."""

from typing import Final

from quorate.local.proxy import CLIENTS, Party

LAST_CONTROLLER: Final = 100
"""Brokers of a cluster on loopback have higher ids."""


def party_of(client_id: str) -> Party:
    """Those of nodes are "raft-client-1", "broker-101-..."."""
    words = client_id.split("-")
    if client_id.startswith("raft-client-") and words[2].isdigit():
        role = "controller" if int(words[2]) <= LAST_CONTROLLER else "broker"
        return Party(f"{role}-{words[2]}")
    if words[0] == "broker" and len(words) == 3:
        return Party(f"broker-{words[1]}")
    return CLIENTS
