"""Defines `quorate.testing.ensemble()`, which runs a local ZooKeeper ensemble for an application's tests, and
`LocalEnsemble`, which kills, restarts, pauses or partitions servers and expires sessions. Calls block; each server
is a process.
"""

import contextlib
import os
import pathlib
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Protocol, cast

import trio

from quorate.library.coordination.coordinator import Coordinator, kazoo_client_of
from quorate.local.ensemble import MAX_MEMBERS, MemberProcess
from quorate.testing.calls import ClusterError, as_cluster_error, call_cluster, config_texts, unused_directory
from quorate.testing.ensemble_faults import Faults, launch_ensemble
from quorate.testing.isolation import in_thread
from quorate.zookeeper.client.kazoo_changes import reconnects_paused


class Client(Protocol):
    """A KazooClient."""

    @property
    def client_id(self) -> tuple[int, bytes] | None: ...


class LocalEnsemble:
    """A running test ensemble, as provided by `ensemble` and the `quorate_ensemble` fixture. All methods block.

    Raises:
        ClusterError: A wait timed out, or the ensemble is used after its block.
        ValueError: A method was given an unknown member id.

    Example::

        def test_expiry(quorate_ensemble):
            with quorate.Coordinator(quorate_ensemble.hosts) as coordinator:
                for tenure in coordinator.election("/leader"):
                    quorate_ensemble.expire(coordinator)
                    assert tenure.lost.wait(30)
                    break
    """

    def __init__(self, faults: Faults, token: trio.lowlevel.TrioToken, directory: pathlib.Path) -> None:
        self._faults, self._token = faults, token
        self.directory = directory
        """The directory with the members' configurations, data and logs."""
        self.members = tuple(faults.ensemble.members)
        """The member ids, which start at 1."""
        self.hosts = faults.ensemble.hosts
        """The connect string, with the `HOST:PORT` of every member."""

    def address(self, member_id: int) -> str:
        """Returns a member's `HOST:PORT` for clients, which stays the same across restarts."""
        return self._member(member_id).files.address

    def leader(self) -> int:
        """Waits until the ensemble is ready, and returns the leader's id."""
        return self._call(self._faults.leader).files.id

    def wait_until_ready(self) -> None:
        """Waits until every member that is not stopped, paused or cut off serves clients."""
        self.leader()

    def kill_leader(self) -> int:
        """Kills the leading member and returns its id. Does not wait for the election."""
        leader = self.leader()
        self.kill(leader)
        return leader

    def kill(self, member_id: int) -> None:
        """Kills a member, as in a crash."""
        self._call(self._faults.kill, self._member(member_id))

    def stop(self, member_id: int) -> None:
        """Stops a member with a controlled shutdown; a leader hands over."""
        self._call(self._faults.stop, self._member(member_id))

    def start(self, member_id: int) -> None:
        """Restarts a member with its data. Waits until the ensemble is ready, if it has a majority."""
        self._call(self._faults.start, self._member(member_id))

    def pause(self, member_id: int) -> None:
        """Freezes a member's process; its connections stay open."""
        self._call(self._faults.pause, self._member(member_id))

    def resume(self, member_id: int) -> None:
        """Lets a paused member continue."""
        self._call(self._faults.resume, self._member(member_id))

    def cut(self, member_id: int) -> None:
        """Drops all traffic between this member and the others. Clients still reach it. Needs `proxies=True`."""
        self._call(self._faults.cut, self._member(member_id))

    def heal(self) -> None:
        """Restores all traffic that `cut` has blocked."""
        self._call(self._faults.heal)

    def expire(self, client: Coordinator | Client | tuple[int, bytes]) -> None:
        """Expires a client's session, which deletes its ephemeral znodes. The client finds out when it reconnects.

        Args:
            client: A connected `quorate.Coordinator` or `KazooClient`, or a session's `(id, password)`. A client object
                is kept from reconnecting until the session has expired. That is impossible with only an id and a
                password, so this form may time out on an overloaded ensemble.

        Raises:
            ClusterError: The client is not connected, or the session did not expire in time.
        """
        if isinstance(client, Coordinator):
            client = cast(Client, kazoo_client_of(client))
        session = client if isinstance(client, tuple) else client.client_id
        if session is None or not session[0]:
            raise ClusterError("The client is not connected, so its session is unknown.")
        # A handshake overtakes queued writes, so a client that reconnects could resume the session before its close.
        with reconnects_paused(client):
            self._call(self._faults.expire, *session)

    def _member(self, member_id: int) -> MemberProcess:
        if member_id not in self.members:
            raise ValueError(f"There is no member {member_id!r}; the ids are {list(self.members)}.")
        return self._faults.ensemble.members[member_id]

    def _call[T](self, function: Callable[..., Awaitable[T]], *arguments: object) -> T:
        return call_cluster(self._token, function, *arguments)


@contextlib.contextmanager
def ensemble(
    *,
    members: int = 3,
    proxies: bool = False,
    config: Mapping[str, str | int | bool] | None = None,
    directory: str | os.PathLike[str] | None = None,
    timeout: float = 120.0,
) -> Iterator[LocalEnsemble]:
    """Runs a ZooKeeper ensemble on loopback for the duration of a `with` block. It is ready when the block begins.

    Args:
        members: The number of members, from 1 to 9. Each is a process.
        proxies: Route the traffic between members through a thread of this process. `LocalEnsemble.cut` needs this.
        config: Additional settings; see docs/zoo-cfg.md. `tickTime` is 500, so session timeouts are 1 to 10 seconds.
        directory: A new or empty directory in which to keep data and logs. The default is a temporary directory.
        timeout: How many seconds any wait may take before it raises `ClusterError`.

    Raises:
        ClusterError: The ensemble did not start.
        ValueError: `members` is out of range, or `directory` is not empty.

    Example::

        with quorate.testing.ensemble(proxies=True) as ensemble:
            ensemble.cut(ensemble.leader())
            print("the new leader is", ensemble.leader())
    """
    if not 1 <= members <= MAX_MEMBERS:
        raise ValueError(f"An ensemble has 1 to {MAX_MEMBERS} members.")
    with contextlib.ExitStack() as stack:
        path = stack.enter_context(unused_directory(directory)).absolute()
        launch = launch_ensemble(path, members, config_texts(config or {}), proxies=proxies, timeout=timeout)
        with as_cluster_error():
            faults, token = stack.enter_context(in_thread(launch))
        yield LocalEnsemble(faults, token, path)
