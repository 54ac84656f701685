"""Which of the brokers' listeners a client uses after it has started at a controller."""

from types import SimpleNamespace

import pytest

from quorate.cluster import broker_listeners
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind
from quorate.network.sides import Side, Sides


@pytest.mark.parametrize(("fenced", "running"), [({1, 2, 3, 4}, {1, 2, 3, 4}), ({1, 2, 3}, {4})])
async def test_the_fitting_listener_is_found_although_brokers_are_fenced(monkeypatch, fenced, running):
    async def call_node(address, *_):
        if address.host == "client" and address.port in running:
            return SimpleNamespace(cluster_authorized_operations=1)
        return Failure(kind=FailureKind.AUTHENTICATION_FAILED, written=False, text="needs a certificate")

    monkeypatch.setattr(broker_listeners, "call_node", call_node)
    sides = Sides([Address("controller", 1)], "certificate", {Side.BROKERS: "no certificate"})
    listeners = {
        id: {"INTERNAL": Address("internal", id), "CLIENT": Address("client", id)} for id in range(1, 5)
    }

    fitting = await broker_listeners._fitting(
        SimpleNamespace(sides=sides, probe_options=None), listeners, fenced
    )

    assert fitting == {id: Address("client", id) for id in listeners}
