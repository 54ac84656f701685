"""SolrCloud keeps its configsets, its cluster state and its elections in ZooKeeper."""

import io
import json
import pathlib
import zipfile
from collections.abc import Callable
from typing import Any

import pytest

from tests.e2e.conftest import needs
from tests.e2e.ensemble.servers import WITHIN_S, wait_until
from tests.e2e.ensemble_clients import software, web
from tests.e2e.ensemble_clients.members import Members
from tests.e2e.ensemble_clients.program import Program
from tests.e2e.ensemble_clients.writer import Writer

pytestmark = [pytest.mark.e2e, pytest.mark.full]

CONFIGSET = {
    "solrconfig.xml": """<config>
        <luceneMatchVersion>9.12</luceneMatchVersion>
        <schemaFactory class="ClassicIndexSchemaFactory"/>
        <updateHandler class="solr.DirectUpdateHandler2"><updateLog/></updateHandler>
        <requestHandler name="/select" class="solr.SearchHandler"/>
    </config>""",
    "schema.xml": """<schema name="plain" version="1.6">
        <uniqueKey>id</uniqueKey>
        <fieldType name="string" class="solr.StrField"/>
        <fieldType name="long" class="solr.LongPointField" docValues="true"/>
        <field name="id" type="string"/>
        <field name="_version_" type="long"/>
    </schema>""",
}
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


def test_solr_indexes_through_failovers_and_the_loss_of_its_overseer(
    members: Members, start: Callable[..., Program], free_port: Callable[[], int], tmp_path: pathlib.Path
) -> None:
    needs("mvn")
    first, second = free_port(), free_port()
    options = [f"-D{key}={tmp_path}" for key in ("solr.install.dir", "solr.log.dir", "java.io.tmpdir")]
    solr = start(
        [*software.java("SolrNodes", *options, "-Djetty.testMode=true"), members.hosts, first, second]
    )
    assert solr.next_line(3 * WITHIN_S) == "started"
    wait_until(lambda: _live_nodes(second) == 2, "the nodes do not register")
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
