"""Defines the states and explanations that tell an operator whether early fencing applies to a broker. Early fencing
fences a crashed broker before its session expires.
"""

import enum
from collections.abc import Mapping
from typing import Final


class Availability(enum.StrEnum):
    """Whether early fencing applies to a broker, or why not. The values appear in JSON output and in metric labels."""

    AVAILABLE = "available"
    DISABLED = "disabled"
    MIGRATION = "migration"
    RECOVERY = "recovery"
    FALSE_FENCE = "false-fence"
    INACTIVE = "inactive"
    NO_PEERS = "no-peers"
    PENDING = "pending"
    NO_PROOF = "no-proof"
    UNREACHABLE = "unreachable"
    SHARED_ADDRESS = "shared-address"
    SMALL_ISR = "small-isr"
    """Only `brokers describe` reports this. The controller checks the ISRs when a broker has crashed."""


REASONS: Final[Mapping[str, str]] = {
    Availability.DISABLED: "quorate.early.fencing.enable is false on the active controller",
    Availability.MIGRATION: "the migration from ZooKeeper is not finalized",
    Availability.RECOVERY: (
        "the quorum was recovered, and is waiting for brokers to rebuild the ISRs. "
        "Start or unregister the missing brokers"
    ),
    Availability.FALSE_FENCE: "the broker was once fenced early while it was alive; look for a proxy or a firewall",
    Availability.INACTIVE: "the broker is already fenced or shutting down; the controller's log says why",
    Availability.NO_PEERS: "no other broker is active",
    Availability.PENDING: (
        "the active controller is waiting for the broker's heartbeats and metadata fetches, which also delays the "
        "early fence of its ISR peers. Wait a few seconds after a controller failover or a reconnection"
    ),
    Availability.NO_PROOF: (
        "a proxy may hold the broker's ports, because none refused a probe at its present address when it registered. "
        "Restart the broker while a Quorate controller leads and can reach its ports directly. If no broker is behind "
        "a proxy, you can set quorate.early.fencing.assume.no.proxy=true on the controllers instead"
    ),
    Availability.UNREACHABLE: (
        "no advertised port accepts probes at the source address of its heartbeats, or the broker has more than "
        "eight listeners. Let every controller reach one of its ports at that address"
    ),
    Availability.SHARED_ADDRESS: (
        "another broker has or had the same source address and port, as behind NAT. "
        "Give the brokers different addresses or ports, and restart them"
    ),
    Availability.SMALL_ISR: (
        "an ISR that already lacks a replica would be left with fewer than two. "
        "`quorate topics describe --under-replicated` lists such partitions"
    ),
}
