"""Asks the voters for their settings, because each of them may lead after the migration (shell)."""

import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.compared_settings import (
    ComparedSettings,
)
from quorate.controller.mixed.peer_settings import ask_controller
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.ids import Endpoint, NodeId
from quorate.network.connection import ClientSecurity


async def voter_settings(
    config: ControllerConfig, machine: ControllerMachine, security: ClientSecurity
) -> dict[int, ComparedSettings | None]:
    """Returns each voter's settings by id, or None for a voter that does not describe them in time."""
    voters = machine.node.voters.last
    settings: dict[int, ComparedSettings | None] = dict.fromkeys(sorted(voters.ids))
    settings[config.node_id] = ComparedSettings.of_config(config)

    async def ask(node_id: NodeId, endpoint: Endpoint) -> None:
        response = await ask_controller(config, endpoint, voters.key(node_id), security, may_be_slow=True)
        settings[node_id] = None if response is None else response.settings

    async with trio.open_nursery() as nursery:
        for node_id in voters.ids:
            endpoint = voters.endpoint(node_id, config.controller_listener_names[0])
            if node_id != config.node_id and endpoint is not None:
                nursery.start_soon(ask, node_id, endpoint)
    return settings
