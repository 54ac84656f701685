"""Reads the list of controllers at which a broker looks for the quorum's leader."""

import contextlib
from collections.abc import Iterable
from typing import Final, NamedTuple

from quorate.admin.client.configs import describe_request, described
from quorate.admin.text.wording import first_names
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.protocol.configs import DescribeConfigsRequest
from quorate.network.addresses import Address, parse_servers

_KEYS: Final = ("controller.quorum.bootstrap.servers", "controller.quorum.voters")
"""A broker uses the first of these that is not empty."""
_SHOWN_SERVERS: Final = 5


class ControllerList(NamedTuple):
    """A broker's list of controllers, and the config that has it."""

    key: str
    servers: frozenset[Address]

    @property
    def names(self) -> str:
        return first_names(sorted(map(str, self.servers)), _SHOWN_SERVERS)


def controller_list_request(broker_ids: Iterable[int]) -> DescribeConfigsRequest:
    """Builds the request for the list of a broker that has one of these ids. It rejects the other ids."""
    return describe_request(ResourceType.BROKER, broker_ids, _KEYS)


def controller_list(response: object) -> ControllerList | None:
    """Returns the list in a response, or None if the request has failed, or the list cannot be parsed."""
    configs = described(response) or {}
    for key in _KEYS:
        if members := [member.rpartition("@")[2] for member in split_list(configs.get(key))]:
            with contextlib.suppress(ValueError):
                if servers := parse_servers(members):
                    return ControllerList(key, frozenset(servers))
            break
    return None
