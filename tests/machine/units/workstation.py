"""Runs in the guest, as the workstation's `quorate`. Its imports take most of a minute there, so they are shared.

`workstation.py --serve MODULE...` imports those commands, and forks for each request. With other arguments, it
sends them to that server, with its directory, variables and streams, and exits with the command's code.
"""

import gc
import importlib
import marshal
import os
import socket
import sys

_SOCKET = f"\0workstation-{os.getuid()}"
"""An abstract name, so that no file survives a reboot."""
_REQUEST_BYTES = 64 << 10


def request() -> int:
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as server:
        server.connect(_SOCKET)
        socket.send_fds(server, [marshal.dumps((sys.argv[1:], os.getcwd(), dict(os.environ)))], [0, 1, 2])
        return server.recv(1)[0]


def serve(modules: list[str]) -> None:
    main = importlib.import_module("quorate.cli.entry").main
    for name in ("app", *(f"commands.{module}" for module in modules)):
        importlib.import_module(f"quorate.cli.{name}")
    gc.freeze()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(_SOCKET)
        listener.listen()
        if os.fork():
            return  # the caller goes on once the socket exists
        while True:
            with listener.accept()[0] as client:
                if not os.fork():
                    args = _become(client)
                    code = main(args)
                    sys.stdout.flush()
                    client.send(bytes([code]))
                    os._exit(0)
            os.wait()


def _become(client: socket.socket) -> list[str]:
    """Takes on the client's streams, directory and variables, and returns its arguments."""
    message, streams, _, _ = socket.recv_fds(client, _REQUEST_BYTES, 3)
    args, directory, variables = marshal.loads(message)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(variables)
    return args


if __name__ == "__main__":
    sys.exit(serve(sys.argv[2:]) if sys.argv[1:2] == ["--serve"] else request())
