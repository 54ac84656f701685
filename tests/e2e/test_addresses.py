"""A quorum whose log has only outdated addresses serves again after its configuration files are corrected."""

import pathlib
import random
import shutil

import pytest

from quorate.local.cluster import running
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.network.ports import HeldPorts
from tests import ROOT
from tests.e2e.commands import reach
from tests.e2e.conftest import WITHIN_S
from tests.rigs.archives import unpack
from tests.rigs.commands import quorate_async
from tests.rigs.secured import Secured

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_WRITTEN_BY_0491D6F = ROOT / "tests" / "artefacts/quorate/wrong-addresses.tar.xz"


async def test_a_quorum_forms_again_after_all_three_addresses_change(
    tmp_path: pathlib.Path, in_the_clear: None, security: Secured
) -> None:
    unpack(_WRITTEN_BY_0491D6F, tmp_path)
    said = (tmp_path / "c1" / "meta.properties").read_text().splitlines()
    cluster_id = next(line.partition("=")[2] for line in said if line.startswith("cluster.id="))
    with HeldPorts() as ports:
        files = lay_out(
            tmp_path / "cluster", ports, random.Random(), ClusterSpec(brokers=0, cluster_id=cluster_id)
        )
        for node in files.controllers:
            shutil.rmtree(node.data)
            (tmp_path / f"c{node.id}").rename(node.data)
        async with running(files) as cluster:
            await cluster.ready(within_s=WITHIN_S)
            watch = ["quorum", "watch", "--until-healthy", *reach(files, files.bootstrap_controllers)]
            (await quorate_async(*watch, within_s=WITHIN_S)).checked()
