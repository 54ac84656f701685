"""Which nodes the console's commands name while its bootstrap server is down."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from quorate.admin.client.session import Session
from quorate.console import connection_options
from quorate.metadata.protocol.cluster import MetadataResponse
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind
from quorate.network.sides import Side, Sides

FIRST, SECOND, THIRD, LEADER = (Address(host, 1) for host in ("first", "second", "third", "leader"))


@pytest.mark.parametrize(
    ("running", "own_settings", "named"),
    [
        ({FIRST: "c", SECOND: "c"}, [], "first:1"),
        ({SECOND: "c", THIRD: "c"}, [Side.CONTROLLERS], "second:1,third:1"),
        ({SECOND: "another cluster", THIRD: "c"}, [], "third:1"),
        ({}, [], "leader:1"),
        ({SECOND: "c"}, [Side.BROKERS], "leader:1"),
        ({}, [Side.CONTROLLERS], "first:1"),
    ],
)
async def test_a_substitute_responds_for_this_cluster_and_takes_the_same_credentials(
    monkeypatch, running, own_settings, named
):
    clusters = {FIRST: "c"}

    async def call_nodes(requests, options):
        down = Failure(kind=FailureKind.REFUSED, written=False, text="refused")
        listing = {"spec": MetadataResponse, "brokers": [FIRST, SECOND, THIRD]}
        return {
            at: MagicMock(**listing, cluster_id=clusters[at]) if at in clusters else down for at in requests
        }

    monkeypatch.setattr(connection_options, "call_nodes", call_nodes)
    monkeypatch.setattr(
        connection_options, "find_leader", AsyncMock(return_value=SimpleNamespace(address=LEADER))
    )
    security = object()
    sides = Sides([FIRST], security, {side: object() for side in own_settings})
    sides.note(Side.BROKERS, [FIRST, SECOND, THIRD])
    sides.note(Side.CONTROLLERS, [LEADER])
    session = Session(
        servers=(FIRST,),
        timeout_ms=1,
        client_id="",
        security=security,
        sides=sides,
        client=None,
        reporter=None,
    )
    options = connection_options.ConnectionOptions(session, {"bootstrap": "first:1", "profile": None})
    await options.refreshed()

    clusters = running
    assert await options.refreshed() == [f"--bootstrap={named}"]
    clusters = {FIRST: "c"}
    assert await options.refreshed() == ["--bootstrap=first:1"]
