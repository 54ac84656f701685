"""Chooses a command's credentials by the side of the cluster, brokers or controllers, that an address belongs to.

An address does not show its side, and trying both credentials would give a password to nodes that should not see it.
So the side is noted where the address is learned: each connection reports the nodes that its responses list.
Addresses from elsewhere, such as the metadata log or a file, must be noted by their reader.
"""

import enum
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from quorate.metadata.protocol.cluster import ApiVersionsResponse, DescribeClusterResponse, MetadataResponse
from quorate.network.addresses import Address

MAX_ADDRESSES: Final = 100_000
"""The oldest address is forgotten beyond this number, because a console may run for months."""
_VOTE: Final = 52
_DESCRIBE_QUORUM: Final = 55
_CONTROLLER_ENDPOINTS: Final = 2


class Side(enum.StrEnum):
    """The nodes that share client settings. The value is the prefix of their keys in a profile."""

    BROKERS = "brokers"
    CONTROLLERS = "controllers"

    @property
    def option(self) -> str:
        return f"--{self.removesuffix('s')}-command-config"


class Sides[Security]:
    """The credentials for each address. `default` serves the bootstrap servers, and each side that is not in `own`."""

    def __init__(
        self, bootstrap: Collection[Address], default: Security, own: Mapping[Side, Security]
    ) -> None:
        self._bootstrap = frozenset(bootstrap)
        self._default = default
        self.own: Final = own
        self._sides: dict[Address, Side] = {}
        self._bootstrap_sides: set[Side] = set()
        self.broker_listener: str | None = None
        """The name of the listener that the brokers' own settings fit, once it is known."""

    def security_of(self, side: Side | None) -> Security:
        return self._default if side is None else self.own.get(side, self._default)

    def security_at(self, address: Address) -> Security:
        return self.security_of(None if address in self._bootstrap else self._sides.get(address))

    def note(self, side: Side, addresses: Iterable[Address]) -> None:
        """Notes the side of these addresses. A controller's stays so, because it is sometimes listed as a broker."""
        for address in addresses:
            if side is Side.CONTROLLERS or address not in self._sides:
                self._sides[address] = side
            if len(self._sides) > MAX_ADDRESSES:
                del self._sides[next(iter(self._sides))]

    def learn(self, address: Address, peer: ApiVersionsResponse, response: Any) -> None:
        """Notes the nodes that a response from this address lists."""
        at_controller = any(api.api_key == _VOTE for api in peer.api_keys)
        if address in self._bootstrap:
            self._bootstrap_sides.add(Side.CONTROLLERS if at_controller else Side.BROKERS)
        if isinstance(response, MetadataResponse):
            for node in response.brokers:
                is_leader = at_controller and node.node_id == response.controller_id
                self.note(Side.CONTROLLERS if is_leader else Side.BROKERS, [Address(node.host, node.port)])
        elif isinstance(response, DescribeClusterResponse):
            for entry in response.brokers:
                is_leader = at_controller and entry.broker_id == response.controller_id and not entry.kind
                is_controller = is_leader or response.endpoint_type == _CONTROLLER_ENDPOINTS
                self.note(
                    Side.CONTROLLERS if is_controller else Side.BROKERS, [Address(entry.host, entry.port)]
                )
        elif getattr(response, "api_key", None) == _DESCRIBE_QUORUM:
            listeners = (listener for node in response.nodes for listener in node.listeners)
            self.note(Side.CONTROLLERS, (Address(listener.host, listener.port) for listener in listeners))

    def advice_at(self, address: Address) -> str | None:
        """Names the option to correct if this node rejects the client. None: the sides cannot be the cause."""
        if address in self._bootstrap:
            return "The address in --bootstrap gets the settings of --command-config" if self.own else None
        side = self._sides.get(address)
        if side is None:
            return None
        if side in self.own:
            return f"The {side} get the settings of {side.option}"
        if side in self._bootstrap_sides:
            return None
        return f"If the {side} need other client settings, add {side.option}"
