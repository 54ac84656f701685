"""Client libraries other than Java's and kazoo. They differ in their xids, their pings and how they reconnect.

Each has a program that opens one session (arguments: HOSTS TIMEOUT_MS), prints `ok`, and answers each line of input
with `ok`, `ok VERSION` or `error TEXT`:

    login CREDENTIAL      with the scheme digest
    ephemeral PATH        creates an ephemeral znode
    private PATH          creates a znode that only the session's login may use
    version PATH          reads the znode
    set PATH VERSION
    watch PATH            reads the znode, and prints `event PATH` when its data changes
"""

import functools
import queue
import time
from collections.abc import Callable, Iterable, Iterator

import pytest
from kazoo.exceptions import NoAuthError

from tests.e2e.conftest import needs
from tests.e2e.ensemble_clients import software
from tests.e2e.ensemble_clients.members import Members, running
from tests.e2e.ensemble_clients.program import Program
from tests.e2e.ensemble_clients.relay import Relay
from tests.e2e.ensemble_clients.writer import Writer
from tests.rigs.sizes import size
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

LIBRARIES = {
    "go": ("go", software.go),
    "node": ("npm", software.node),
    "c": ("apt-get", software.c),
    "aiozk": ("env", software.aiozk),
    "rust_zookeeper": ("cargo", functools.partial(software.rust, "zookeeper")),
    "rust_zookeeper_client": ("cargo", functools.partial(software.rust, "zookeeper_client")),
}
"""Each with the tool that it needs."""
CANNOT_LOG_IN = {"aiozk"}
RESUME_ONLY_IDLE_SESSIONS = {"rust_zookeeper"}
"""It restores neither watches nor logins. It does not reconnect if it has been too busy to ping for a timeout."""

TIMEOUT_S = 30
LONGEST_TIMEOUT_S = 40
FAILOVERS = size(1, full=3)

Connect = Callable[..., Program]


def libraries(*, in_the_gate: Iterable[str] = (), without: Iterable[str] = ()) -> pytest.MarkDecorator:
    cases = [
        pytest.param(name, marks=() if name in in_the_gate else pytest.mark.full)
        for name in LIBRARIES
        if name not in without
    ]
    return pytest.mark.parametrize("library", cases)


@pytest.fixture(scope="module")
def members(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Members]:
    with running(tmp_path_factory.mktemp("members")) as started:
        yield started


@pytest.fixture
def root(members: Members) -> str:
    """A znode of this test alone."""
    with members.kazoo() as client:
        return client.create("/test-", sequence=True)


@pytest.fixture
def connect(library: str, members: Members, start: Callable[..., Program]) -> Connect:
    tool, build = LIBRARIES[library]
    needs(tool)
    command = build()

    def open_session(hosts: str = members.hosts, timeout_s: int = LONGEST_TIMEOUT_S) -> Program:
        session = start([*command, hosts, timeout_s * 1000])
        assert session.next_line() == "ok"
        return session

    return open_session


def _version(session: Program, path: str) -> int:
    """Repeats the read until the session has a connection."""
    answers: list[str] = []
    wait_until(
        lambda: answers.append(session.ask(f"version {path}")) or answers[-1].startswith("ok"),
        f"the session does not reconnect; see {session.log}",
    )
    return int(answers[-1].removeprefix("ok "))


def _increment(session: Program, path: str) -> None:
    """Raises ConnectionError if the write was not acknowledged. It may have been applied."""
    if (answer := session.ask(f"set {path} {_version(session, path)}")) != "ok":
        raise ConnectionError(answer)


def _wait_until_connected(session: Program) -> None:
    _version(session, "/")


@libraries(in_the_gate=("go", "node"), without=RESUME_ONLY_IDLE_SESSIONS)
def test_ephemerals_watches_and_a_counter_survive_failovers(
    members: Members, root: str, connect: Connect
) -> None:
    with members.kazoo() as client:
        for name in ("counter", "signal", "live"):
            client.create(f"{root}/{name}")
    # One session has no other member to turn to, so the first failover is sure to end a connection.
    sessions = [connect(members.leader().address), *(connect() for _ in range(size(2, full=5)))]
    for number, session in enumerate(sessions):
        assert session.ask(f"ephemeral {root}/live/{number}") == "ok"
        assert session.ask(f"watch {root}/signal") == "ok"
    counting = connect()

    with Writer(lambda _: _increment(counting, f"{root}/counter")) as counter:
        for _ in range(FAILOVERS):
            counter.wait_for_more()
            members.fail_over()
            for session in sessions:
                _wait_until_connected(session)
        counter.wait_for_more()

    with members.kazoo() as client:
        assert 0 <= client.exists(f"{root}/counter").version - counter.acknowledged <= len(counter.errors)
        assert len(client.get_children(f"{root}/live")) == len(sessions)
        client.set(f"{root}/signal", b"changed")
    assert {session.events.get(timeout=WITHIN_S) for session in sessions} == {f"{root}/signal"}


@libraries()
def test_only_a_killed_clients_session_expires_after_a_failover(
    members: Members, root: str, connect: Connect
) -> None:
    """The killed client has the longer timeout, so the others have lived on their pings alone when it expires."""
    sessions = {f"idle-{number}": connect(timeout_s=20) for number in range(3)}
    killed = connect(timeout_s=25)
    for name, session in {**sessions, "killed": killed}.items():
        assert session.ask(f"ephemeral {root}/{name}") == "ok"

    members.fail_over()
    _wait_until_connected(killed)
    killed.kill()

    with members.kazoo() as client:
        wait_until(lambda: not client.exists(f"{root}/killed"), "the killed client's session does not expire")
        assert sorted(client.get_children(root)) == sorted(sessions)


@libraries(in_the_gate=("go", "node"), without=CANNOT_LOG_IN)
def test_a_login_returns_and_holds_through_a_failover(
    library: str, members: Members, root: str, connect: Connect
) -> None:
    owner, stranger = connect(members.leader().address), connect()

    assert owner.ask("login ann:secret") == "ok"
    assert owner.ask(f"private {root}/mine") == "ok"
    if library not in RESUME_ONLY_IDLE_SESSIONS:
        members.fail_over()
        _wait_until_connected(owner)
        _wait_until_connected(stranger)

    assert owner.ask(f"set {root}/mine 0") == "ok"
    assert stranger.ask(f"set {root}/mine 1").startswith("error")
    with members.kazoo() as client:
        with pytest.raises(NoAuthError):
            client.get(f"{root}/mine")
        client.add_auth("digest", "ann:secret")
        assert client.get(f"{root}/mine")[1].version == 1


@libraries(in_the_gate=("node",))
def test_an_idle_watcher_gets_events_without_a_ping(members: Members, root: str, connect: Connect) -> None:
    """A znode changes in each tenth of the timeout, until the watcher has made no request for half of it.

    Node's client puts off its ping at each event, and Rust's `zookeeper` pings after two thirds of the timeout.
    The relay delays the watcher's pings while an event is due, so an event that waits for a ping never comes.
    """
    paths = [f"{root}/{tenths}" for tenths in range(1, 6)]
    with members.kazoo() as client, Relay(members.follower().port) as relay:
        for path in paths:
            client.create(path)
        watcher = connect(relay.address, TIMEOUT_S)
        for path in paths:
            assert watcher.ask(f"watch {path}") == "ok"
        idle_since = time.monotonic()

        for tenths, path in enumerate(paths, 1):
            time.sleep(max(0, idle_since + tenths * TIMEOUT_S / 10 - time.monotonic()))
            with relay.delaying_the_client():
                client.set(path, b"changed")
                try:
                    assert watcher.events.get(timeout=TIMEOUT_S) == path
                except queue.Empty:
                    pytest.fail(f"The event after {tenths}/10 of the session timeout waits for a ping.")
