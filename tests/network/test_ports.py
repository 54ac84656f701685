"""Reserved ports, with real sockets: the tests depend on the kernel's rules."""

import random
import socket

import pytest

from quorate.metadata.command_errors import Refused
from quorate.network.ports import LOOPBACK, HeldPorts


def _listen(port):
    """As trio does it for a node."""
    server = socket.socket()
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind((LOOPBACK, port))
    server.listen()
    return server


def test_a_node_can_listen_on_a_reserved_port_repeatedly():
    with HeldPorts() as ports:
        port = ports.reserve(random.Random(1))
        for _ in range(3):
            with _listen(port) as server, socket.create_connection((LOOPBACK, port)) as client:
                peer, _ = server.accept()
                peer.close()
                assert client.recv(1) == b""


def test_a_reserved_port_refuses_connections_while_its_node_is_down():
    with HeldPorts() as ports:
        port = ports.reserve(random.Random(2))
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((LOOPBACK, port), timeout=5)


def test_two_launchers_with_the_same_seed_get_different_ports():
    with HeldPorts() as one, HeldPorts() as other:
        first = [one.reserve(random.Random(3)) for _ in range(5)]
        second = [other.reserve(random.Random(3)) for _ in range(5)]

    assert len({*first, *second}) == 10


def test_holding_a_port_in_use_fails_with_the_nodes_name():
    with HeldPorts() as ports, HeldPorts() as others:
        port = others.reserve(random.Random(4))
        with _listen(port), pytest.raises(Refused, match="The port of controller-1 is in use"):
            ports.hold(port, "controller-1")


def test_close_releases_the_reserved_ports():
    with HeldPorts() as ports:
        port = ports.reserve(random.Random(5))
    with socket.socket() as anybody:
        anybody.bind((LOOPBACK, port))
