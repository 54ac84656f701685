"""Solr's guide says to raise jute.maxbuffer on servers and clients for the large files of a configset."""

import io
import pathlib
import zipfile
from collections.abc import Callable

import pytest

from tests.e2e.conftest import needs
from tests.e2e.ensemble_clients import software, web
from tests.e2e.ensemble_clients.members import running
from tests.e2e.ensemble_clients.program import Program
from tests.e2e.ensemble_clients.solr_configset import CONFIGSET
from tests.rigs.zookeeper_servers import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.full]

FLAG = "-Djute.maxbuffer=0x9fffff"


def test_solr_stores_large_files_with_the_flag_of_its_guide(
    start: Callable[..., Program],
    free_port: Callable[[], int],
    tmp_path: pathlib.Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    needs("mvn")
    monkeypatch.setenv("SERVER_JVMFLAGS", FLAG)
    synonyms = "".join(f"word{number},term{number}\n" for number in range(450_000)).encode()
    files = {"small.txt": synonyms[:2_000_000], "large.txt": synonyms[:9_000_000]}
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for name, content in {**CONFIGSET, **files}.items():
            archive.writestr(name, content)
    options = [f"-D{key}={tmp_path}" for key in ("solr.install.dir", "solr.log.dir", "java.io.tmpdir")]
    with running(tmp_path) as members:
        port = free_port()
        solr = start(
            [*software.java("SolrNodes", *options, FLAG, "-Djetty.testMode=true"), members.hosts, port]
        )
        assert solr.next_line(3 * WITHIN_S) == "started"

        web.request(
            port, "solr/admin/configs?action=UPLOAD&name=big", data.getvalue(), "application/octet-stream"
        )

        with members.kazoo() as zk:
            assert all(zk.get(f"/configs/big/{name}")[0] == content for name, content in files.items())
