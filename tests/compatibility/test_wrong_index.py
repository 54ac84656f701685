"""A directory in which release 7ec3180 left a wrong index and a fenced leader opens, and heals."""

import contextlib
import json
import subprocess
import sys

import pytest
import trio

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.image.invariants import check_state
from tests import ROOT
from tests.rigs.archives import unpack
from tests.rigs.commands import quorate
from tests.rigs.ports import free_port


@contextlib.contextmanager
def controller(data):
    """Runs controller 900 on the directory, and yields its address. No session expires meanwhile."""
    address, config = f"127.0.0.1:{free_port()}", data.with_name("controller.properties")
    config.write_text(
        f"process.roles=controller\nnode.id=900\nmetadata.log.dir={data}\n"
        f"listeners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n"
        f"controller.quorum.bootstrap.servers={address}\n"
        "broker.session.timeout.ms=600000\nmetadata.log.max.snapshot.interval.ms=1000\n"
    )
    with subprocess.Popen([sys.executable, "-P", "-m", "quorate", "controller", "start", config]) as process:
        try:
            yield address
        finally:
            process.terminate()


@pytest.fixture
def data(tmp_path):
    unpack(ROOT / "tests/artefacts/quorate/wrong-index-0.2.0.tar.xz", tmp_path / "node")
    return tmp_path / "node" / "data"


def test_the_directory_has_a_fenced_leader_and_loads_without_its_index(data):
    image = LogFiles.at(data).image()
    harmed = image.topics.by_name("orders").partition(1)

    assert (harmed.leader, harmed.isr, image.cluster.broker(2).fenced) == (2, (2, 3), True)
    check_state(image.topics)


@pytest.mark.slow
def test_log_verify_accepts_the_wrong_index(data):
    ran = quorate("log", "verify", str(data), "-o", "json")

    assert ran.code == 0, ran.err


@pytest.mark.e2e
@pytest.mark.slow
async def test_the_fenced_broker_loses_its_partition_after_the_start(data):
    def leader_and_isr(address):
        ran = quorate(
            "topics", "describe", "--topic", "orders", "--bootstrap", address, "--timeout", "60", "-o", "json"
        )
        partition = json.loads(ran.out)["topics"][0]["partitions"][1]
        return partition["leader"], partition["isr"]

    with controller(data) as address, trio.fail_after(120):
        while (found := await trio.to_thread.run_sync(leader_and_isr, address))[0] == 2:
            pass

    assert found == (3, [3])
    assert quorate("log", "verify", str(data)).code == 0
