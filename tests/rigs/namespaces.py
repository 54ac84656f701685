"""Runs a command, a program or a test in a new network namespace, which has only a loopback interface.

It takes a new process: a namespace belongs to a thread, so pooled threads and the fork server would stay outside.
"""

import contextlib
import functools
import inspect
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any, Final

from tests.e2e.conftest import skip

_LINK: Final = "/proc/self/ns/net"
_VARIABLE: Final = "TESTS_NETWORK_NAMESPACE"
_SETUP: Final = (
    f'export PATH="$PATH:/usr/sbin:/sbin" {_VARIABLE}="$(readlink {_LINK})" && ip link set lo up && exec "$@"'
)
_FIREWALL_PROBE: Final = ("nft", "add table inet probe")


class NoNamespaceError(Exception):
    """This machine does not allow a namespace, or lacks a program. The message says which."""


def namespace_prefix(probe: tuple[str, ...] = ("true",), options: tuple[str, ...] = ()) -> list[str]:
    """Returns the arguments that put a command into a new namespace.

    The command `probe` must succeed in one. `options` are for `unshare`.
    """
    if not shutil.which("unshare"):
        raise NoNamespaceError("unshare is not installed")
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    prefix = ["unshare", "--net", *options, *user, "sh", "-c", _SETUP, "sh"]
    done = subprocess.run([*prefix, *probe], capture_output=True, text=True, timeout=60, check=False)
    if done.returncode != 0:
        raise NoNamespaceError(done.stderr.strip())
    return prefix


@contextlib.contextmanager
def other_namespace(*options: str) -> Iterator[int]:
    """Yields the id of a process that keeps a new network namespace alive. `options` are for `unshare`."""
    command = ["unshare", "--net", *options, "sh", "-c", "ip link set lo up && echo ready && exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline()
        yield holder.pid


def is_in_own_namespace() -> bool:
    """Tells whether this process runs in a namespace that `namespace_prefix` has created."""
    return _VARIABLE in os.environ and os.environ[_VARIABLE] == os.readlink(_LINK)


def restart_in_own_namespace() -> None:
    """Executes this program again where a `Firewall` works, or warns that it cannot. Download archives first."""
    if is_in_own_namespace():
        return
    try:
        prefix = namespace_prefix(_FIREWALL_PROBE)
    except NoNamespaceError as error:
        sys.stderr.write(
            f"No packets will be dropped, which needs a network namespace and nftables: {error}\n"
        )
        return
    os.execvp(prefix[0], [*prefix, sys.executable, *sys.orig_argv[1:]])


def with_own_mounts(test: Callable[..., Any]) -> Callable[..., Any]:
    """Decorates a test like `in_own_namespace`. Only the test sees what it mounts, and that ends with it."""
    return in_own_namespace(test, unshare_options=("--mount",))


def in_own_namespace(test: Callable[..., Any], unshare_options: tuple[str, ...] = ()) -> Callable[..., Any]:
    """Decorates a test that needs a `Firewall`, so that a second pytest runs it in a new namespace.

    Its fixtures are set up outside too, and first, so they can download what it needs.
    """
    if is_in_own_namespace():
        return test

    @functools.wraps(test)
    def run_inside(request, tmp_path, **_: object) -> None:
        try:
            prefix = namespace_prefix(_FIREWALL_PROBE, unshare_options)
        except NoNamespaceError as error:
            skip(f"it needs a network namespace and nftables: {error}")
        options = ("-qs", "-p", "no:cacheprovider", f"--basetemp={tmp_path / 'inside'}")
        command = [*prefix, sys.executable, "-m", "pytest", *options, request.node.nodeid]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
        environment["TESTS_NO_SKIP"] = "1"  # a skip would look like a pass from here
        done = subprocess.run(command, cwd=request.config.rootpath, env=environment, check=False)
        assert done.returncode == 0, "the test failed in its namespace; see the captured output"

    names = dict.fromkeys(["request", "tmp_path", *inspect.signature(test).parameters])
    parameters = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in names]
    run_inside.__signature__ = inspect.Signature(parameters)
    return run_inside
