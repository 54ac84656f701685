"""A JVM that runs another project's tests, one method at a time, in a network namespace of its own."""

import contextlib
import hashlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from typing import Final

from tests import ROOT
from tests.e2e.java import artifacts
from tests.rigs.namespaces import NoNamespaceError, namespace_prefix

_FORKS: Final = pathlib.Path(__file__).with_name("Forks.java")
_METHOD_WITHIN_S: Final = 1200.0


class CannotRunError(Exception):
    """The run has no verdict."""


def namespace() -> list[str]:
    """The words before a command that leave it nothing but a loopback interface of its own."""
    try:
        return namespace_prefix()
    except NoNamespaceError as error:
        raise CannotRunError(
            f"cannot make a network namespace ({error}). These tests listen on every interface, so they do "
            "not run without one. Use Linux with util-linux and iproute2, as root or with user namespaces"
        ) from error


def _compiled(shim: pathlib.Path, jars: str) -> pathlib.Path:
    sources = [_FORKS, *sorted(shim.rglob("*.java"))]
    digest = hashlib.sha256(b"".join([jars.encode(), *(path.read_bytes() for path in sources)]))
    kept = artifacts.cache() / f"shim-{digest.hexdigest()[:12]}"
    if not kept.exists():
        with tempfile.TemporaryDirectory(dir=kept.parent) as scratch:
            classes = pathlib.Path(scratch, "classes")
            command = ["javac", *(f"-J{option}" for option in artifacts.QUICK_START), "-proc:none"]
            command += ["-d", str(classes), "-cp", jars, *map(str, sources)]
            done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
            if done.returncode != 0:
                raise CannotRunError(f"the shim does not compile:\n{done.stderr}")
            with contextlib.suppress(OSError):  # another run was first
                classes.rename(kept)
    return kept


def shim_command(shim: pathlib.Path, release: str, pom: pathlib.Path, options: Sequence[str]) -> list[str]:
    """Fetches the jars and compiles the shim, once. Relative paths are in a worker's directory."""
    isolated = namespace()
    if not all(map(shutil.which, ("javac", "mvn"))):
        raise CannotRunError("these tests need JDK 25 or newer and Maven: install them")
    jars = artifacts.class_path(release, pom)
    return [
        *(*isolated, "java", *artifacts.QUICK_START, "-ea", "-Djdk.net.hosts.file=hosts", *options),
        *(f"-Dshim.python={sys.executable}", f"-Dshim.root={ROOT}"),
        *("-cp", os.pathsep.join(["patched", str(_compiled(shim, jars)), str(shim), jars])),
        "shim.Main",
    ]


class Worker:
    """Starts its JVM at the first request, and again at the first one after `stop`."""

    def __init__(self, command: Sequence[str], directory: pathlib.Path) -> None:
        self._command = command
        self._directory = directory
        self._jvm: subprocess.Popen[str] | None = None

    def ask(self, *words: str) -> list[tuple[str, str]]:
        """The kinds and texts of the events that the shim's Main.java reports for a request."""
        jvm = self._jvm = self._jvm or self._start()
        assert jvm.stdin
        assert jvm.stdout
        events = []
        deadline = threading.Timer(_METHOD_WITHIN_S, self.kill)
        deadline.start()
        try:
            with contextlib.suppress(BrokenPipeError):
                os.write(jvm.stdin.fileno(), "\t".join(words).encode() + b"\n")
            for line in jvm.stdout:
                kind, _, text = line.rstrip("\n").partition("\t")
                if kind == "done":
                    return events
                events.append((kind, text))
        finally:
            deadline.cancel()
        self.stop()
        return [*events, ("failed", f"the JVM ended or hung; see {self._directory / 'jvm.log'}")]

    def _start(self) -> subprocess.Popen[str]:
        self.stop()
        for name in ("patched", "tmp"):
            (self._directory / name).mkdir(parents=True)
        (self._directory / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")
        environment = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
        environment["JDK_JAVA_OPTIONS"] = f'"-Djava.io.tmpdir={self._directory / "tmp"}"'
        with (self._directory / "jvm.log").open("a") as log:
            return subprocess.Popen(
                self._command,
                cwd=self._directory,
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                errors="replace",
                start_new_session=True,
            )

    def kill(self) -> None:
        """Kills the JVM and its nodes. Any thread may call it."""
        if jvm := self._jvm:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(jvm.pid, signal.SIGKILL)

    def stop(self) -> None:
        self.kill()
        jvm, self._jvm = self._jvm, None
        if jvm:
            jvm.communicate()
        for name in ("patched", "tmp"):
            shutil.rmtree(self._directory / name, ignore_errors=True)
