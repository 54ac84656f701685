"""The rolling restart, the failover drill and the removal of a broker, as the manual prints them."""

import contextlib
import os
import pathlib
import re
import shlex
import signal
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

import trio

from tests import ROOT
from tests.rigs.cluster import Cluster
from tests.rigs.commands import Ran, environment
from tests.rigs.nodes import Kind, Node

_PAGE: Final = ROOT / "docs/operations.md"
_NODES_PAGE: Final = ROOT / "docs/nodes.md"
_JVM_AFTER_SIGTERM: Final = 128 + signal.SIGTERM

Hook = Callable[[], Awaitable[object]]
_nothing: Final = trio.lowlevel.checkpoint


def _section(title: str, page: pathlib.Path = _PAGE) -> str:
    return page.read_text().partition(f"\n## {title}\n")[2].partition("\n## ")[0]


def printed(section: str, command: str, page: pathlib.Path = _PAGE) -> list[str]:
    """Returns the words after `quorate` of the section's line with this command."""
    (line,) = re.findall(rf"^    \$ quorate ({command}\b.*)", _section(section, page), re.MULTILINE)
    return shlex.split(line, comments=True)


def steps_of_ca_change() -> list[str]:
    """Returns the numbered steps that change the certificate authority."""
    return re.findall(r"^\d\. (.*)", _section("Change the CA", ROOT / "docs/certificates.md"), re.MULTILINE)


def printed_blocks() -> list[str]:
    """Returns the rolling restart's settings and its loop."""
    return re.findall(r"```sh\n(.*?)```", _section("Rolling restart"), re.DOTALL)


def printed_loop() -> str:
    _, loop = printed_blocks()
    return loop


def run_ensemble_loop(
    directory: pathlib.Path,
    launcher: Sequence[str],
    bootstrap: str,
    restart: Callable[[int], object],
    order: Sequence[int] = (1, 2, 3),
) -> None:
    """Runs the page's loop with its settings for an ensemble. It must restart every member, and succeed."""
    (advice,) = re.findall(r"^For a ZooKeeper ensemble.*", _PAGE.read_text(), re.MULTILINE)
    settings, loop = printed_blocks()
    script = f"""{settings}
        export QUORATE_BOOTSTRAP={bootstrap}
        controllers=({" ".join(map(str, order))})
        {"; ".join(re.findall(r"`(\w+=.*?)`", advice))}
        exec 3>&1 >loop.log 2>&1
        restart() {{ echo "$2" >&3; read -r; }}
        quorate() {{ {shlex.join(launcher)} "$@" --timeout 120 </dev/null; }}
        {loop}"""
    restarted = []
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(["bash", "-c", script], cwd=directory, env=environment(), **pipes) as shell:
        for line in shell.stdout:
            restarted.append(int(line))
            restart(int(line))
            print(file=shell.stdin, flush=True)

    log = (directory / "loop.log").read_text()
    assert (shell.returncode, restarted) == (0, list(order)), log
    assert log.endswith("healthy\n")


def quorum_ports(zoo_cfg: pathlib.Path) -> str:
    """Returns an ensemble's addresses for `--bootstrap`."""
    return ",".join(re.findall(r"^server\.\d=(.*):\d+$", zoo_cfg.read_text(), re.MULTILINE))


class Operator:
    """It adds only the addresses, a timeout for a busy machine, and `--output json` to the printed lines."""

    request_timeout_ms = 30_000

    def __init__(self, cluster: Cluster, bootstrap: str | None = None, *, profile: str | None = None) -> None:
        """With a `profile`, the loop's commands get no option at all."""
        self._cluster, self._profile = cluster, profile
        self.restarted: list[int] = []
        """The nodes that the last loop has restarted."""
        target = ("--profile", profile) if profile else ("--bootstrap", bootstrap)
        self._options = (*target, "--timeout", cluster.within_s)
        self._variable = f"QUORATE_PROFILE={profile}" if profile else f"QUORATE_BOOTSTRAP={bootstrap}"

    async def run(self, *words: object) -> Any:
        """Returns the JSON of a command that must succeed."""
        return (await self._cluster.try_quorate(*words, *self._options, "-o", "json")).checked().json()

    async def run_loop(
        self, controllers: Sequence[Node], brokers: Sequence[Node], while_stopped: Hook = _nothing
    ) -> Ran:
        """Runs the page's loop in bash. Its `restart` asks this method, which owns the processes."""
        cluster = self._cluster
        settings = cluster.directory / "client.properties"
        settings.write_text(f"default.api.timeout.ms={self.request_timeout_ms}\n")
        trial = "yes" if controllers and controllers[0].kind is Kind.QUORATE else ""
        options = "" if self._profile else f"--command-config {settings.name}"
        script = f"""
            export {self._variable}
            controllers=({" ".join(str(node.id) for node in controllers)})
            brokers=({" ".join(str(node.id) for node in brokers)})
            trial={trial}
            exec 3>&1 >loop.log 2>&1
            restart() {{ echo "$2" >&3; read -r; }}
            quorate() {{ {shlex.join(cluster.quorate_launcher)} "$@" {options} </dev/null; }}
            {printed_loop()}"""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.restarted = []
        shell = await trio.lowlevel.open_process(
            ["bash", "-c", script], cwd=cluster.directory, env=environment(), start_new_session=True, **pipes
        )
        try:
            async with shell.stdio:
                async for line in shell.stdout:
                    await self.restart(cluster.nodes[int(line)], while_stopped)
                    self.restarted.append(int(line))
                    await shell.stdin.send_all(b"\n")
            code = await shell.wait()
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
        log = (cluster.directory / "loop.log").read_text()
        return Ran(code, log, "", ("the", "loop")).noted_in(cluster.directory)

    async def run_drill(self) -> Ran:
        """Runs the page's failover drill in bash."""
        (drill,) = re.findall(r"```sh\n(.*?)```", _section("Failover drill"), re.DOTALL)
        script = f"""
            export {self._variable}
            quorate() {{ {shlex.join(self._cluster.quorate_launcher)} "$@"; }}
            {drill}"""
        shell = await trio.run_process(
            ["bash", "-c", script],
            env=environment(),
            capture_stdout=True,
            stderr=subprocess.STDOUT,
            check=False,
        )
        return Ran(shell.returncode, shell.stdout.decode(), "", ("the", "drill")).noted_in(
            self._cluster.directory
        )

    async def restart(self, node: Node, while_stopped: Hook) -> None:
        if node.running:
            await self._stop(node)
        await while_stopped()
        await node.start()

    async def elect_preferred_leaders(self) -> int:
        """Returns the number of elections."""
        return len((await self.run(*printed("Rolling restart", "partitions elect-leaders")))["partitions"])

    async def remove(self, broker: Node) -> int:
        """Removes the broker whose id the page has, and returns the number of moved partitions."""
        drained = await self.run(*printed("Decommission a broker", "brokers drain", _NODES_PAGE))
        assert drained["brokers"] == [broker.id]
        await self._stop(broker)
        await self.run(*printed("Decommission a broker", "brokers unregister", _NODES_PAGE))
        return len(drained["partitions"])

    async def _stop(self, node: Node) -> None:
        code = await node.stop(self._cluster.within_s)
        assert code == (_JVM_AFTER_SIGTERM if node.kind.runs_kafka else 0), node.last_output()
        assert not node.has_logged("shutdown timed out"), node.last_output()
