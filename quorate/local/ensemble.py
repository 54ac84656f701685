"""Configures, starts, watches and stops a local ZooKeeper ensemble, optionally behind fault-injecting proxies
(shell). Each server, or member, is a `quorate zookeeper start` process.

    zookeeper-1.cfg          that member's zoo.cfg; all but ports and dataDir may be changed
    zookeeper-1/             its dataDir, with myid
    zookeeper-1.log          its log

An ensemble of one is a standalone server, and its files have no number.
"""

import contextlib
import pathlib
import random
import re
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from typing import Final, Self

import attrs
import trio

from quorate.admin.text.config_text import properties_text
from quorate.ensemble.config.image_variables import unused_image_variables
from quorate.ensemble.config.jvm_flags import is_other_launchers_variable
from quorate.local.cluster import QUORATE, STOP_AT_EOF, QuorateProcess
from quorate.local.proxy import CLIENTS, Network, Party
from quorate.local.readiness import Readiness, wait_until_ready
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import NodeId
from quorate.metadata.path_checks import exists
from quorate.network.background import background_tasks
from quorate.network.ports import LOOPBACK, HeldPorts

MAX_MEMBERS: Final = 9
TICK_MS: Final = 500
_COMMAND_TIMEOUT_S: Final = 2.0
_MAX_RESPONSE_BYTES: Final = 1024 * 1024
_MODE: Final = re.compile(r"^Mode: (\w+)$", re.MULTILINE)
_DATA_DIR: Final = re.compile(rb"^dataDir\b.*\n?", re.MULTILINE)
_MEMBER_CLIENT_ID: Final = re.compile(r"(?:raft-client|member)-(\d+)")


@attrs.frozen(kw_only=True)
class MemberFiles:
    """The id, ports and files of one ensemble member."""

    id: NodeId
    data: pathlib.Path
    port: int
    """The client port."""
    quorum_port: int | None = None
    """The port to which the other members connect, or None for a standalone server."""
    port_behind_proxy: int | None = None
    """The port on which the member listens for its peers if a proxy occupies `quorum_port`."""

    @property
    def role(self) -> str:
        """The command that starts it."""
        return "zookeeper"

    @property
    def name(self) -> str:
        return self.data.name

    @property
    def address(self) -> str:
        return f"{LOOPBACK}:{self.port}"

    @property
    def config(self) -> pathlib.Path:
        return self.data.with_suffix(".cfg")

    @property
    def log(self) -> pathlib.Path:
        return self.data.with_suffix(".log")


def member_files(
    directory: pathlib.Path,
    number: int,
    port: int,
    quorum_port: int | None = None,
    port_behind_proxy: int | None = None,
) -> MemberFiles:
    data = directory / ("zookeeper" if quorum_port is None else f"zookeeper-{number}")
    return MemberFiles(
        id=NodeId(number), data=data, port=port, quorum_port=quorum_port, port_behind_proxy=port_behind_proxy
    )


def plan_members(
    directory: pathlib.Path, count: int, ports: HeldPorts, rng: random.Random, *, proxies: bool = False
) -> tuple[MemberFiles, ...]:
    """Reserves the ports of a new ensemble."""
    if count == 1:
        return (member_files(directory, 1, ports.reserve(rng)),)
    return tuple(
        member_files(directory, number, *(ports.reserve(rng) for _ in range(3 if proxies else 2)))
        for number in range(1, count + 1)
    )


def write_members(members: Sequence[MemberFiles], settings: Mapping[str, str] | None = None) -> None:
    """Writes the zoo.cfg of each new member, with `settings` added, and its myid unless it is standalone.

    In an existing zoo.cfg, only dataDir is updated.
    """
    servers = {
        # Nothing listens on the port for elections.
        f"server.{member.id}": f"{LOOPBACK}:{member.quorum_port}:{member.quorum_port + 1};{member.address}"
        for member in members
        if member.quorum_port is not None
    }
    for member in members:
        if exists(member.config):
            _update_data_dir(member)
            continue
        member.data.mkdir(parents=True, exist_ok=True)
        values = {"dataDir": str(member.data), "tickTime": str(TICK_MS), "maxClientCnxns": "0"}
        values["4lw.commands.whitelist"] = "*"
        if servers:
            (member.data / "myid").write_text(f"{member.id}\n")
        else:
            values |= {"clientPortAddress": LOOPBACK, "clientPort": str(member.port)}
        if member.port_behind_proxy is not None:
            values["quorate.quorum.listen.address"] = f"{LOOPBACK}:{member.port_behind_proxy}"
        member.config.write_text(properties_text({**values, **servers, **(settings or {})}))


def _update_data_dir(member: MemberFiles) -> None:
    """Points dataDir at the member's current directory, so that a copy does not use the original's data."""
    text, line = member.config.read_bytes(), properties_text({"dataDir": str(member.data)}).encode()
    if line not in text:
        member.config.write_bytes(line + _DATA_DIR.sub(b"", text))


class MemberProcess(QuorateProcess[MemberFiles]):
    """One member and, while it runs, its process."""

    def _command(self) -> list[str]:
        return [*QUORATE, self.files.role, "start", str(self.files.config), STOP_AT_EOF]

    def _environment(self) -> dict[str, str]:
        """Returns the environment without the variables of other ZooKeeper launchers and images.

        A member never applies them, but would refuse to start if they have security settings for the user's own server.
        """
        inherited = super()._environment()
        ignored = {warning.key for warning in unused_image_variables(inherited)}
        ignored.update(filter(is_other_launchers_variable, inherited))
        return {name: value for name, value in inherited.items() if name not in ignored}

    async def ask(self, command: str) -> str:
        """Sends a four-letter word, and returns the response, which is empty if the member does not respond."""
        response = b""
        with trio.move_on_after(_COMMAND_TIMEOUT_S), contextlib.suppress(OSError, trio.BrokenResourceError):
            async with await trio.open_tcp_stream(LOOPBACK, self.files.port) as stream:
                await stream.send_all(command.encode())
                while len(response) < _MAX_RESPONSE_BYTES and (more := await stream.receive_some()):
                    response += more
        return response.decode(errors="replace")

    async def mode(self) -> str | None:
        """Returns the member's mode as `srvr` reports it, or None if it does not serve clients."""
        match = _MODE.search(await self.ask("srvr"))
        return match[1] if match else None


class Ensemble:
    """Starts, watches and stops the member processes of a local ensemble."""

    def __init__(self, files: Sequence[MemberFiles]) -> None:
        self.members: Final[dict[int, MemberProcess]] = {member.id: MemberProcess(member) for member in files}
        self.hosts: Final = ",".join(member.address for member in files)
        """The connect string."""
        self._directory = files[0].data.parent

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[Self]:
        """Starts all members, and always shuts them down at the end."""
        try:
            await self.start()
            yield self
        finally:
            with trio.CancelScope(shield=True):
                await self.stop()

    async def start(self) -> None:
        """Starts every member that is not running."""
        for member in self.members.values():
            await member.start()

    async def ready(self, *, within_s: float, without: Collection[int] = ()) -> MemberProcess:
        """Waits until the running members serve clients, and returns their leader.

        `without` has the ids of paused or disconnected members, which are ignored.

        Raises:
            Refused: a member has exited, or no majority is left. TimedOut: the text says what was missing.
        """
        readiness = await wait_until_ready(
            lambda: self._poll(without), within_s=within_s, directory=self._directory
        )
        assert readiness.active is not None
        return self.members[readiness.active]

    def has_majority(self, without: Collection[int] = ()) -> bool:
        return 2 * len(self._running(without)) > len(self.members)

    async def stop(self) -> None:
        async with trio.open_nursery() as nursery:
            for member in self.members.values():
                member.resume()
                nursery.start_soon(member.stop)

    def _running(self, without: Collection[int]) -> list[MemberProcess]:
        return [
            member
            for member_id, member in self.members.items()
            if member.running and member_id not in without
        ]

    async def _poll(self, without: Collection[int]) -> Readiness:
        has_majority = self.has_majority(without)  # first, so that the loop sees an exit that has ended it
        for member in self.members.values():
            if member.exited_unexpectedly:
                raise Refused(
                    f"{member.name} has exited.", where=str(member.files.log), why=member.last_output()
                )
        if not has_majority:
            raise Refused(
                "The ensemble has no leader.",
                why="no majority of its members is running and connected",
                remedy="start, resume or reconnect a member",
            )
        leaders = []
        for member in self._running(without):
            mode = await member.mode()
            if mode is None:
                return Readiness(missing=f"{member.name} does not serve clients")
            if mode in ("leader", "standalone"):
                leaders.append(member.files.id)
        if len(leaders) != 1:
            return Readiness(missing=f"{len(leaders)} members say that they lead")
        return Readiness(active=leaders[0])


def party_of(client_id: str) -> Party:
    """Maps a client id to its party in the proxy network: a member's id, or else the clients."""
    match = _MEMBER_CLIENT_ID.fullmatch(client_id)
    return Party(match[1]) if match else CLIENTS


@contextlib.asynccontextmanager
async def running_proxies(members: Sequence[MemberFiles], rng: random.Random) -> AsyncIterator[Network]:
    """Runs a proxy in front of each member that has a `port_behind_proxy`, and yields their network."""
    network = Network(rng, party_of)
    async with background_tasks() as nursery:
        for member in members:
            if member.port_behind_proxy is not None:
                await nursery.start(
                    network.serve, Party(str(member.id)), member.quorum_port, member.port_behind_proxy
                )
        yield network
