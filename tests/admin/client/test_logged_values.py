"""What the log gives beyond the other sources. tests/contracts/test_cluster_reader.py compares the rest."""

import attrs
import pytest

from quorate.admin.client.logged_values import at_same_listener, logged_brokers
from quorate.metadata.protocol.brokers import Listener
from quorate.network.addresses import Address
from tests.controller.stepped_controller import SteppedController, registration

FIRST, SECOND = Address("internal", 9091), Address("external", 9092)


@pytest.mark.parametrize(("preferred", "expected"), [({}, [FIRST, SECOND]), ({1: SECOND}, [SECOND, FIRST])])
def test_a_broker_is_listed_at_the_address_that_fits_the_client(preferred, expected):
    node = SteppedController().lead()
    listeners = tuple(
        Listener(name=address.host.upper(), host=address.host, port=address.port, security_protocol=0)
        for address in (FIRST, SECOND)
    )
    node.call(attrs.evolve(registration(1), listeners=listeners))
    node.call(node.heartbeat(1))

    brokers = logged_brokers(node.controller.committed_image, preferred)

    assert (brokers.running, brokers.addresses(1)) == ({1: expected[0]}, expected)


def test_a_fenced_broker_gets_the_listener_at_which_the_others_are_known():
    node = SteppedController().lead()
    for id in (1, 2):
        listeners = tuple(
            Listener(name=address.host.upper(), host=f"host-{id}", port=address.port, security_protocol=0)
            for address in (FIRST, SECOND)
        )
        node.call(attrs.evolve(registration(id), listeners=listeners))
    known = {1: Address("host-1", SECOND.port)}

    addresses = at_same_listener(node.controller.committed_image, known)

    assert addresses == known | {2: Address("host-2", SECOND.port)}
