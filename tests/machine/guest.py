"""Runs the guest under QEMU. `booted` starts it with systemd, and `restored` resumes the saved one, which has no init.

Its disks are the root (`/dev/vda`), the data disk (`vdb`), Quorate's source (`vdc`), and one on which files are
exchanged with the host (`vdd`). The end of a `with` block kills QEMU, which is a power cut for the guest.

The guest does not randomize its address spaces, because QEMU would translate each new process's code again.
"""

import contextlib
import json
import os
import shlex
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from tests import ROOT
from tests.machine import inside
from tests.machine.build import Disks, kept, run
from tests.rigs.waiting import wait_until

PATIENCE_S: Final = 900.0
"""On the host's clock. Under emulation, on a busy host, slowness must not look like a fault."""
FILE_SYSTEM_BYTES: Final = 512 << 20
"""The data disk is one block longer, for the guest's reports."""
ICOUNT: Final = "shift=1"
"""An instruction takes 2 ns on the guest's clock."""
_EXCHANGE_BYTES: Final = 4 << 30
_KERNEL_OPTIONS: Final = "root=/dev/vda console=ttyS0 quiet panic=-1 mitigations=off no_timer_check"

_LIBRARIES: Final = "attrs cbor2 kio.serial prometheus_client rich.console rich.table structlog trio typer"
_PRELOADED: Final = (
    "cli.entry cli.app cli.terminal.explain cli.commands.controller cli.commands.snapshot "
    "cli.commands.storage cli.commands.storage.recovery cli.commands.zookeeper.start "
    "controller.main ensemble.main ensemble.config.zoo_cfg"
)


class GuestError(Exception):
    """The guest has failed or does not answer, so the test could not judge."""


class Guest:
    """A running QEMU, and the connection to the agent in it. Its console goes to `console.log` in `scratch`."""

    def __init__(self, disks: Disks, scratch: Path, drives: Sequence[str], options: Sequence[str]) -> None:
        """`drives` has QEMU's options for the root, the data disk, and any disks from `/dev/vde` on."""
        self.scratch = scratch
        self.console = scratch / "console.log"
        self._exchange = scratch / "exchange.img"
        self._exchange.write_bytes(b"")
        os.truncate(self._exchange, _EXCHANGE_BYTES)
        root, data, *others = drives
        drives = [root, data, drive(disks.tree, "readonly=on"), drive(self._exchange), *others]
        self._port, port = socket.socketpair()
        self._monitor, monitor = socket.socketpair()
        command = [
            *("qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem,+rdrand", "-smp", "1", "-nodefaults"),
            *("-nic", "none", "-display", "none", *options),
            *("-kernel", disks.system / "vmlinux", "-initrd", disks.system / "initrd"),
            *("-chardev", "file,id=console,path=console.log,append=on", "-serial", "chardev:console"),
            *("-chardev", f"socket,id=port,fd={port.fileno()}", "-serial", "chardev:port"),
            *("-chardev", f"socket,id=monitor,fd={monitor.fileno()}", "-mon", "monitor,mode=control"),
            *(word for settings in drives for word in ("-drive", f"if=virtio,{settings}")),
        ]
        with port, monitor:
            descriptors = (port.fileno(), monitor.fileno())
            self._qemu = subprocess.Popen(
                command, cwd=scratch, stdin=subprocess.DEVNULL, pass_fds=descriptors
            )
        self._monitor.settimeout(PATIENCE_S)
        self._answers = self._monitor.makefile("rb")
        self._unread = b""

    def close(self) -> None:
        self.cut_power()
        for connection in (self._answers, self._monitor, self._port):
            connection.close()

    def cut_power(self) -> None:
        """Kills QEMU. `events` still yields what the guest has sent before."""
        self._qemu.kill()
        self._qemu.wait()

    def events(self, within_s: float = PATIENCE_S) -> Iterator[tuple[str, Any]]:
        """Yields the guest's messages until QEMU has ended. Raises the error of a call."""
        deadline = time.monotonic() + within_s
        while True:
            while b"\n" in self._unread:
                line, _, self._unread = self._unread.partition(b"\n")
                if line.startswith(b"[") and line.endswith(b"]"):  # a boot can leave noise on the port
                    kind, value = json.loads(line)
                    if kind == "error":
                        raise self._error(value)
                    yield kind, value
            self._port.settimeout(max(0.001, deadline - time.monotonic()))
            try:
                received = self._port.recv(1 << 16)
            except TimeoutError:
                raise self._error(f"the guest has not finished after {within_s:g} s") from None
            if not received:
                return
            self._unread += received

    def until(self, wanted: str, within_s: float = PATIENCE_S) -> Any:
        """Returns the value of the next message of that kind."""
        for kind, value in self.events(within_s):
            if kind == wanted:
                return value
        raise self._error(f"QEMU has ended before the message {wanted!r}")

    def _error(self, text: str) -> GuestError:
        console = self.console.read_text(errors="replace")[-3000:]
        return GuestError(f"{text}\nThe end of {self.console}:\n{console}")

    def start(self, job: Callable[..., Any], *arguments: object) -> None:
        """Lets the saved guest call a job (see inside.py). Its last message is `result`."""
        self._request(job.__module__, job.__name__, arguments)

    def call(self, job: Callable[..., Any], *arguments: object, within_s: float = PATIENCE_S) -> Any:
        self.start(job, *arguments)
        return self.until("result", within_s)

    def _request(self, module: str, function: str, arguments: Sequence[object]) -> None:
        self._port.sendall(f"{json.dumps([module, function, arguments], default=os.fspath)}\n".encode())

    def run(self, command: str, within_s: float = PATIENCE_S) -> tuple[int, str]:
        """Runs a command in bash, as root, and returns its exit code and its output with the errors."""
        self._request("__main__", "shell", [command])
        code, output = self.until("result", within_s)
        return code, output

    def check(self, command: str, within_s: float = PATIENCE_S) -> str:
        """Returns the output of a command that must succeed."""
        code, output = self.run(command, within_s)
        if code:
            raise self._error(f"`{command}` has exited with {code}:\n{output}")
        return output

    def put(self, folder: Path, target: str | Path, names: Sequence[str] = (".",)) -> None:
        """Copies the contents of the host's folder, or those names in it, with their owners and modes."""
        with self._exchange.open("r+b") as disk:  # QEMU has it open, so it must keep its size
            subprocess.run(["tar", "cS", "-C", folder, *names], stdout=disk, check=True)
        quoted = shlex.quote(str(target))
        self.check(f"mkdir -p {quoted} && blockdev --flushbufs /dev/vdd && tar xf /dev/vdd -C {quoted}")

    def get(self, source: str | Path, folder: Path) -> None:
        """Copies the contents of the guest's folder into the host's."""
        self.check(f"tar cSf /dev/vdd -C {shlex.quote(str(source))} . && sync /dev/vdd")
        folder.mkdir(parents=True, exist_ok=True)
        run("tar", "xf", self._exchange, "--warning=no-timestamp", "-C", folder)

    def reboot(self, within_s: float = PATIENCE_S) -> None:
        """Lets systemd reboot, and waits for the agent. Other units may still be starting."""
        self._request("__main__", "shell", ["systemctl reboot"])
        self.until("ready", within_s)

    def monitor(self, command: str, arguments: dict[str, object] | None = None) -> Any:
        """Runs a command of QEMU's machine protocol (QMP)."""
        self._monitor.sendall(json.dumps({"execute": command, "arguments": arguments or {}}).encode())
        for answer in map(json.loads, self._answers):
            if "error" in answer:
                raise GuestError(f"{command}: {answer['error']}")
            if "return" in answer:
                return answer["return"]
        raise GuestError(f"QEMU has ended before it answered {command}")

    def resume(self) -> None:
        """Waits until QEMU runs the guest. Before that, a restored state would overwrite what the port has received."""
        self.monitor("qmp_capabilities")
        wait_until(lambda: self.monitor("query-status")["running"], within_s=PATIENCE_S)

    def set_clock(self) -> None:
        """Gives the guest the host's time. Its clock falls behind while it computes."""
        self._request("__main__", "set_clock", [time.time()])
        self.until("result")

    def save(self, state: Path) -> None:
        """Stops the guest for good, and writes its memory to a file. Saved while it runs, it comes back damaged."""
        self.monitor("stop")
        self.monitor("migrate-set-parameters", {"max-bandwidth": 10 << 30})
        self.monitor("migrate", {"uri": f"exec:cat > {shlex.quote(str(state))}"})
        wait_until(lambda: self.monitor("query-migrate").get("status") == "completed", within_s=PATIENCE_S)
        with contextlib.suppress(GuestError, ConnectionError):  # QEMU may end before it answers
            self.monitor("quit")
        self._qemu.wait(PATIENCE_S)


def escaped(path: Path) -> str:
    """The path as a value in QEMU's options."""
    return str(path).replace(",", ",,")


def drive(path: Path, options: str = "", *, kind: str = "raw") -> str:
    """QEMU's options for a disk. The host need not flush it, because only the guest loses its power."""
    return f"file={escaped(path)},format={kind},cache=unsafe,{options}".rstrip(",")


def _blank_disk(scratch: Path) -> Path:
    disk = scratch / "blank.img"
    disk.touch()
    os.truncate(disk, FILE_SYSTEM_BYTES + inside.BLOCK)
    return disk


@contextlib.contextmanager
def booted(
    disks: Disks, scratch: Path, *, memory: str = "2G", icount: str = ICOUNT, drives: Sequence[str] = ()
) -> Iterator[Guest]:
    """Boots systemd on a writable overlay of the root, which stays in `scratch` for a later boot.

    `drives` are more disks, from `/dev/vde` on. Docker is installed, but not enabled.
    """
    scratch.mkdir(parents=True, exist_ok=True)
    overlay = scratch / "root.qcow2"
    if not overlay.exists():
        run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", disks.system / "root.img", overlay)
    drives = [drive(overlay, kind="qcow2"), drive(_blank_disk(scratch)), *drives]
    options = ["-m", memory, "-icount", icount, "-append", f"{_KERNEL_OPTIONS} rw norandmaps"]
    with contextlib.closing(Guest(disks, scratch, drives, options)) as guest:
        guest.resume()
        guest.until("ready")
        guest.set_clock()
        yield guest


@contextlib.contextmanager
def _without_init(disks: Disks, scratch: Path, data: str, state: Path | None) -> Iterator[Guest]:
    scratch.mkdir(parents=True, exist_ok=True)
    options = ["-m", "768M", "-icount", ICOUNT, "-append", f"{_KERNEL_OPTIONS} ro init=/opt/agent/init"]
    options += ["-no-reboot", "-global", "migration.store-global-state=off"]  # a restored guest runs at once
    if state:
        options += ["-incoming", f"exec:cat {shlex.quote(str(state))}"]
    drives = [drive(disks.system / "root.img", "readonly=on"), data]
    with contextlib.closing(Guest(disks, scratch, drives, options)) as guest:
        guest.resume()
        if not state:
            guest.until("ready")
        guest.set_clock()
        yield guest


def _put_code(guest: Guest) -> None:
    guest.put(ROOT, "/run/code", ["--exclude=*test_*", "tests/__init__.py", "tests/machine"])


def saved_state(disks: Disks, *, with_quorate: bool = True) -> Path:
    """The guest's memory after its boot and the imports, before it has touched the data disk.

    It is saved twice, so that a change of Quorate repeats only Quorate's own imports.
    """

    def save(folder: Path, earlier: Path | None, modules: list[str]) -> None:
        with _without_init(disks, folder, drive(_blank_disk(folder)), earlier) as guest:
            _put_code(guest)
            if earlier:
                guest.check("mount -o ro /dev/vdc /opt/tree")
            guest.call(inside.warm_up if earlier else inside.preload, modules)
            guest.save(folder / "state")

    qemu = subprocess.check_output(["qemu-system-x86_64", "--version"])
    code = Path(inside.__file__).read_text()
    inputs = (qemu, disks.system.name, _LIBRARIES, ICOUNT, FILE_SYSTEM_BYTES, code)
    state = kept("booted", inputs, lambda folder: save(folder, None, _LIBRARIES.split())) / "state"
    if not with_quorate:
        return state
    modules = [f"quorate.{name}" for name in _PRELOADED.split()]
    inputs = (inputs, disks.tree.parent.name, modules)
    return kept("imported", inputs, lambda folder: save(folder, state, modules)) / "state"


@contextlib.contextmanager
def restored(disks: Disks, scratch: Path, data: str, *, with_quorate: bool = True) -> Iterator[Guest]:
    """Resumes the saved guest, whose root is read-only. `data` has QEMU's options for the data disk.

    Without Quorate, it runs only jobs that do not import it, but does not depend on the source.
    """
    with _without_init(disks, scratch, data, saved_state(disks, with_quorate=with_quorate)) as guest:
        guest.check("echo 0 > /proc/sys/kernel/randomize_va_space")
        _put_code(guest)
        yield guest
