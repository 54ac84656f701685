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
