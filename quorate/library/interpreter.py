"""Closes the library's open `Coordinator` and `Feed` connections at interpreter exit or after an uncaught exception
in the main thread, and rejects processes patched by gevent or eventlet (shell).
"""

import atexit
import contextlib
import importlib
import os
import sys
import threading
from collections.abc import Callable
from typing import Final, Protocol

from quorate.library.errors import Error

_PATCHERS: Final = {"gevent.monkey": "is_module_patched", "eventlet.patcher": "is_monkey_patched"}


class Closable(Protocol):
    def close(self) -> None:
        """Begins to close."""
        ...

    def close_at_exit(self) -> Callable[[], None]:
        """Starts closing at interpreter exit, when only daemon threads are left.

        Returns a function that waits for the closing. Repeated calls do not extend its deadline.
        """
        ...


open_connections: Final[dict[Closable, threading.Thread]] = {}
"""The open connections, each with the thread that opened it."""


def refuse_green_threads(name: str) -> None:
    """Raises `Error` if gevent or eventlet has patched the standard library. `name` is the public class."""
    for module, function_name in _PATCHERS.items():
        is_patched = getattr(sys.modules.get(module), function_name, None)
        if is_patched is not None and any(map(is_patched, ("select", "socket", "thread", "threading"))):
            package = module.partition(".")[0]
            raise Error(
                f"A {name} cannot run in a process that {package} has patched.",
                why="its connection needs a real thread, and Python's own sockets",
                remedy=f"use it in a process without {package}, such as a worker with threads or asyncio",
            )


def _close_at_exit() -> None:
    """Closes all connections, ignoring the `sys.exit` of a handler for a repeated signal. Ctrl-C ends the wait."""
    while True:
        with contextlib.suppress(SystemExit):
            _close_all()
            return


def _close_all() -> None:
    """Starts closing every connection before waiting for any, because a holder of one may wait for another."""
    waits = [connection.close_at_exit() for connection in open_connections.copy()]
    for wait in waits:
        wait()


def _close_after_crash() -> None:
    """Closes the main thread's connections after an uncaught exception.

    Python joins its threads before `atexit`, so a thread in an election would keep a crashed program alive.
    """
    if hasattr(sys, "last_exc"):
        for connection, opener in open_connections.copy().items():
            if opener is threading.main_thread():
                connection.close()


atexit.register(_close_at_exit)
os.register_at_fork(after_in_child=open_connections.clear)
# The main thread may have finished already, and a later Python may lack this private hook.
with contextlib.suppress(RuntimeError, KeyError):
    # `concurrent.futures` joins its thread pools in such a hook. Hooks run in reverse order, so import it first.
    importlib.import_module("concurrent.futures.thread")
    vars(threading)["_register_atexit"](_close_after_crash)
