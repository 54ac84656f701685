"""Guardrails survive a backup and an export."""

import shutil

import pytest

from quorate.disks.metadata_logs.offline_log import LogFiles
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import quorate_async
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


async def test_a_restore_and_an_export_keep_guardrails(tmp_path):
    layout = Layout(controller_kind=Kind.QUORATE, controllers=1, level=21)
    async with Cluster(tmp_path / "cluster", layout) as cluster:
        await cluster.start()
        (node,) = cluster.voters
        at = f"--bootstrap {cluster.bootstrap_controllers}"

        async def quorate(line):
            return (await quorate_async(*line.split(), "--output=json")).checked().json()

        assert (await quorate(f"guardrails set max.partitions=7 {at}"))["warnings"] == []
        voter = cluster.new_voter_list()
        await quorate(f"snapshot save {tmp_path}/backup {at}")
        await node.crash()
        await quorate(
            f"storage export-kraft {node.files.data} --into {tmp_path}/kafka --node-id 1 --dynamic {voter}"
        )
        shutil.rmtree(node.files.data)
        await quorate(f"storage restore {tmp_path}/backup {node.files.config} --yes")
        for directory in (node.files.data, tmp_path / "kafka"):
            assert LogFiles.at(directory).image().configs.of(4, "")["quorate.guard.max.partitions"] == "7"
