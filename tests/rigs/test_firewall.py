"""The firewall drops exactly the packets that it should, and only in a namespace of its own."""

import contextlib
import os
import select
import socket
import struct
from unittest import mock

import pytest

from quorate.metadata.system import unsent_bytes
from tests.rigs.firewall import Firewall
from tests.rigs.namespaces import in_own_namespace


def test_a_firewall_outside_its_own_namespace_runs_no_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TESTS_NETWORK_NAMESPACE", raising=False)

    with mock.patch("subprocess.run") as run, pytest.raises(RuntimeError, match="namespace"):
        Firewall()

    run.assert_not_called()


def is_silent(*sockets: socket.socket) -> bool:
    return not select.select(sockets, [], [], 0.1)[0]


def reset(end: socket.socket) -> None:
    end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    end.close()


@pytest.mark.slow
@in_own_namespace
def test_an_outage_delays_a_connection_and_forgetting_silences_it() -> None:
    firewall = Firewall()
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        address = listener.getsockname()

        def connect() -> tuple[socket.socket, socket.socket]:
            """All these connections have the same two ports."""
            client = socket.create_connection(address, 60, source_address=("127.0.0.1", 20_000))
            return stack.enter_context(client), stack.enter_context(listener.accept()[0])

        client, server = connect()
        for unsent in (0, 4):  # on input, and then on output
            with firewall.dropping():
                server.sendall(b"late")
                assert is_silent(client)
                assert unsent_bytes(server.fileno()) == unsent
            assert client.recv(4) == b"late"

        assert firewall.forget([address[1] + 1]) == 0
        assert firewall.forget([address[1]]) == 1
        client.sendall(b"lost")
        server.sendall(b"lost")
        assert is_silent(client, server)
        reset(client)
        reset(server)

        client, server = connect()
        server.sendall(b"new")
        assert client.recv(3) == b"new"

        with firewall.silencing(os.getpid()):
            listener.close()
            server.close()
            with pytest.raises(TimeoutError):
                socket.create_connection(address, 0.1)
        assert is_silent(client)


@pytest.mark.slow
@in_own_namespace
def test_a_cut_stops_only_marked_sockets_and_lasts_until_the_last_overlapping_cut_ends() -> None:
    firewall = Firewall()
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        address = listener.getsockname()

        def connect(mark: int) -> tuple[socket.socket, socket.socket]:
            client = stack.enter_context(socket.create_connection(address, 60))
            client.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
            server = stack.enter_context(listener.accept()[0])
            server.settimeout(60)
            return client, server

        (cut, server_of_cut), (other, server_of_other) = connect(1), connect(2)
        with firewall.cutting([1], [address[1]]):
            with firewall.cutting([1, 3], [address[1]]):
                other.sendall(b"passes")
                assert server_of_other.recv(6) == b"passes"
            cut.sendall(b"late")
            assert is_silent(server_of_cut)
        assert server_of_cut.recv(4) == b"late"
