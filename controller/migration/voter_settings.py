"""Asks the voters for their settings, because each of them may lead after the migration (shell)."""

import contextlib

import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.compared_settings import (
    OBSERVED_REPORT,
    ComparedSettings,
    NodeReport,
    settings_request,
)
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.errors import RequestRejected
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import NoResponse, open_client
from quorate.metadata.network.connection import CallFailed, ClientSecurity, ConnectFailed


async def voter_settings(
    config: ControllerConfig, machine: ControllerMachine, login: ClientSecurity
) -> dict[int, ComparedSettings | None]:
    """Returns them by id; None for a voter that does not describe them in time."""
    voters = machine.node.voters.last
    found: dict[int, ComparedSettings | None] = dict.fromkeys(sorted(voters.ids))
    found[config.node_id] = ComparedSettings.of_config(config)

    async def ask(node_id: int, address: Address) -> None:
        request = settings_request(node_id, (OBSERVED_REPORT,))
        async with open_client([address], client_id=f"controller-{config.node_id}", security=login) as client:
            with contextlib.suppress(NoResponse, CallFailed, ConnectFailed, RequestRejected):
                response = await client.call_at(address, request, config.request_timeout_ms)
                for report in (
                    one.value for result in response.results for one in result.configs if one.value
                ):
                    found[node_id] = NodeReport.parse(report).settings

    async with trio.open_nursery() as nursery:
        for node_id in voters.ids:
            endpoint = voters.endpoint(node_id, config.controller_listener_names[0])
            if node_id != config.node_id and endpoint is not None:
                nursery.start_soon(ask, node_id, Address(endpoint.host, endpoint.port))
    return found
