"""SolrCloud keeps its configsets, its cluster state and its elections in ZooKeeper."""

import io
import json
import pathlib
import zipfile
from collections.abc import Callable
from typing import Any

import pytest

from tests.e2e.conftest import needs
from tests.e2e.ensemble.servers import WITHIN_S
from tests.e2e.ensemble_clients import software, web
from tests.e2e.ensemble_clients.members import Members
from tests.e2e.ensemble_clients.program import Program
from tests.e2e.ensemble_clients.solr_configset import CONFIGSET
from tests.e2e.ensemble_clients.writer import Writer
from tests.waiting import wait_until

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


def _start_solr(members: Members, start: Callable[..., Program], home: pathlib.Path, *ports: int) -> Program:
    needs("mvn")
    options = [f"-D{key}={home}" for key in ("solr.install.dir", "solr.log.dir", "java.io.tmpdir")]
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
