"""SolrCloud keeps its configsets, its cluster state and its elections in ZooKeeper."""

import io
import json
import pathlib
import zipfile
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl

from tests.e2e.conftest import needs
from tests.e2e.ensemble_clients import software, web
from tests.e2e.ensemble_clients.members import Members, running
from tests.e2e.ensemble_clients.program import Program
from tests.e2e.ensemble_clients.solr_configset import CONFIGSET
from tests.e2e.ensemble_clients.writer import Writer
from tests.ensemble.kdc import AMBARI, SERVER, Realm, running_realm
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import WITHIN_S, Server

pytestmark = [pytest.mark.e2e, pytest.mark.full]

CREATE = "admin/collections?action=CREATE&collection.configName=plain"


def _ask(port: int, path: str, body: object = None) -> Any:
    return json.loads(web.request(port, f"solr/{path}", None if body is None else json.dumps(body).encode()))


def _live_nodes(port: int) -> int:
    return len(_ask(port, "admin/collections?action=CLUSTERSTATUS")["cluster"]["live_nodes"])


def _upload_configset(port: int) -> None:
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for name, text in CONFIGSET.items():
            archive.writestr(name, text)
    web.request(
        port, "solr/admin/configs?action=UPLOAD&name=plain", data.getvalue(), "application/octet-stream"
    )


def _start_solr(
    members: Members,
    start: Callable[..., Program],
    home: pathlib.Path,
    *ports: int,
    flags: Sequence[str] = (),
) -> Program:
    needs("mvn")
    options = [f"-D{key}={home}" for key in ("solr.install.dir", "solr.log.dir", "java.io.tmpdir")]
    options += flags
    solr = start([*software.java("SolrNodes", *options, "-Djetty.testMode=true"), members.hosts, *ports])
    assert solr.next_line(3 * WITHIN_S) == "started"
    wait_until(lambda: _live_nodes(ports[-1]) == len(ports), "the nodes do not register")
    return solr


def test_solr_shows_a_healthy_ensemble_in_green_and_a_lost_member_in_yellow(
    members: Members, start: Callable[..., Program], free_port: Callable[[], int], tmp_path: pathlib.Path
) -> None:
    def status() -> tuple[str, list[str]]:
        found = _ask(port, "admin/zookeeper/status")["zkStatus"]
        return found["status"], found.get("errors", [])

    port = free_port()
    _start_solr(members, start, tmp_path, port)
    assert status() == ("green", [])
    members.follower().kill()
    wait_until(lambda: status()[0] == "yellow", "the leader still counts the lost follower")


def test_solr_indexes_through_failovers_and_the_loss_of_its_overseer(
    members: Members, start: Callable[..., Program], free_port: Callable[[], int], tmp_path: pathlib.Path
) -> None:
    first, second = free_port(), free_port()
    solr = _start_solr(members, start, tmp_path, first, second)
    _upload_configset(first)
    _ask(first, f"{CREATE}&name=books&numShards=2&replicationFactor=2")

    with Writer(lambda number: _ask(second, "books/update", [{"id": str(number)}])) as documents:
        for _ in range(2):
            documents.wait_for_more()
            members.fail_over()
        documents.wait_for_more()
        assert solr.ask("stop") == "stopped"
        wait_until(lambda: _live_nodes(second) == 1, "the stopped node stays registered")
        documents.wait_for_more()

    _ask(second, f"{CREATE}&name=maps&numShards=1&perReplicaState=true")  # needs a new overseer
    _ask(second, "books/update?commit=true", [])
    assert _ask(second, "books/select?q=*:*&rows=0")["response"]["numFound"] == documents.acknowledged


# ---- with Kerberos -----------------------------------------------------------------------------------


@pytest.fixture
def realm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Realm]:
    with running_realm(tmp_path_factory.mktemp("realm")) as started:
        yield started


@pytest.fixture
def secured(realm: Realm, tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Members]:
    """Members as Ambari sets them up: its keys are in zoo.cfg, and the JVM's flags name the JAAS file."""
    monkeypatch.setenv("SERVER_JVMFLAGS", " ".join(_kerberos_flags(realm, "Server", SERVER)))
    with running(tmp_path, lambda id: AMBARI) as started:
        yield started


def _kerberos_flags(realm: Realm, section: str, principal: str) -> list[str]:
    return [
        f"-Djava.security.auth.login.config={realm.jaas_file(section, principal)}",
        f"-Djava.security.krb5.conf={realm.krb5_conf}",
    ]


def _member_of_session(members: Members, session: int) -> Server:
    """Waits until the session is connected."""
    found: list[Server] = []

    def is_connected() -> bool:
        found[:] = [one for one in members.all if f"sid={session % 2**64:#x}," in one.ask("cons")]
        return len(found) == 1

    wait_until(is_connected, "the session is not connected")
    return found[0]


def _session_of_solr(members: Members) -> int:
    with members.kazoo() as anonymous:
        (node,) = anonymous.get_children("/live_nodes")
        return int(anonymous.exists(f"/live_nodes/{node}").ephemeralOwner)


def _check_only_solr_may_change(members: Members, collection: str) -> None:
    state = f"/collections/{collection}/state.json"
    with members.kazoo() as anonymous:
        acl, _ = anonymous.get_acls(state)
        assert acl == [make_acl("sasl", "solr", all=True), make_acl("world", "anyone", read=True)]
        with pytest.raises(NoAuthError):
            anonymous.set(state, b"{}")
        with pytest.raises(NoAuthError):
            anonymous.delete(state)
        with pytest.raises(NoAuthError):
            anonymous.get("/security.json")


def test_solr_logs_in_by_kerberos_again_after_the_loss_of_the_leader_and_of_its_member(
    realm: Realm,
    secured: Members,
    start: Callable[..., Program],
    free_port: Callable[[], int],
    tmp_path: pathlib.Path,
) -> None:
    port = free_port()
    flags = _kerberos_flags(realm, "Client", "solr/node1.example.test")
    flags.append(f"-Dzookeeper.server.principal={SERVER}")
    flags.append("-DzkACLProvider=org.apache.solr.common.cloud.SaslZkACLProvider")
    _start_solr(secured, start, tmp_path, port, flags=flags)
    _upload_configset(port)
    _ask(port, f"{CREATE}&name=books&numShards=1")
    _check_only_solr_may_change(secured, "books")
    session = _session_of_solr(secured)

    with Writer(lambda number: _ask(port, "books/update", [{"id": str(number)}])) as documents:
        documents.wait_for_more()
        secured.fail_over()
        documents.wait_for_more()
        lost = _member_of_session(secured, session)
        lost.kill()
        _member_of_session(secured, session)
        documents.wait_for_more()

    _ask(port, f"{CREATE}&name=maps&numShards=1")  # writes below znodes that only sasl:solr may change
    _check_only_solr_may_change(secured, "maps")
    assert _session_of_solr(secured) == session
    _ask(port, "books/update?commit=true", [])
    assert _ask(port, "books/select?q=*:*&rows=0")["response"]["numFound"] == documents.acknowledged
