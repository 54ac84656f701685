"""Validates the cluster id and finds the controller endpoint for a directory that is being formatted."""

import re
from typing import Final

from quorate.controller.advertised_hosts import advertised_endpoints
from quorate.controller.config import ControllerConfig
from quorate.metadata.command_errors import WrongUsage, option_value
from quorate.metadata.ids import Endpoint, cluster_id_warning, parse_cluster_id
from quorate.metadata.reporting import Warn
from quorate.server.config.node import NodeConfig

_OPTION: Final = re.compile(r"-[A-Za-z]|--[a-z][a-z-]+(=.*)?")


def check_cluster_id(text: str, warn: Warn) -> None:
    """Rejects a cluster id that is invalid or looks like a mistyped option, and warns if it is not a UUID."""
    warning = cluster_id_warning(text)
    if warning is None:
        return
    if _OPTION.fullmatch(text) or text.startswith("="):
        raise WrongUsage(
            "Invalid --cluster-id.",
            why=f"{text!r} is a part of an option, not a cluster id",
            remedy="write --cluster-id ID; if the id comes from a variable, check that it is set",
        )
    with option_value(
        "--cluster-id", remedy="generate one with `quorate storage random-uuid`, and use it for every node"
    ):
        parse_cluster_id(text)
    warn([warning])


def controller_endpoint(node: NodeConfig) -> Endpoint | None:
    """This controller's advertised endpoint on the first controller listener."""
    first = node.controller_listener_names[0]
    endpoints = (
        advertised_endpoints(node) if isinstance(node, ControllerConfig) else node.advertised_listeners
    )
    return next((listener for listener in endpoints if listener.name == first), None)
