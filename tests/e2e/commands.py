"""Runs `quorate` commands against a cluster of real processes."""

import random
import shutil
from typing import Any

from quorate.local.cluster import Cluster, NodeProcess
from quorate.local.cluster_files import ClusterFiles, format_spare
from tests.rigs.commands import quorate_async


def reach(files: ClusterFiles, servers: str) -> list[str]:
    """The options with which a command connects and logs in to these servers."""
    login = [] if files.client_config is None else ["--command-config", str(files.client_config)]
    return ["--bootstrap", servers, *login]


async def quorum(
    cluster: Cluster[NodeProcess], *words: str, timeout_s: int = 30
) -> tuple[int, dict[str, Any]]:
    """The exit code and JSON document of a `quorum` command, or its text if it printed no JSON."""
    options = [*reach(cluster.files, cluster.files.bootstrap_controllers), "--timeout", timeout_s]
    ran = await quorate_async("quorum", *words, *options, "--output", "json")
    return ran.code, ran.json() if ran.out else {"error": ran.err}


def put_new_disk(cluster: Cluster[NodeProcess], node: NodeProcess, rng: random.Random) -> None:
    """Gives a stopped controller a newly formatted directory."""
    shutil.rmtree(node.files.data)
    format_spare(node.files, cluster.files.cluster_id, rng)


def directory_id(node: NodeProcess) -> str:
    """The id of the node's current directory."""
    lines = (node.files.data / "meta.properties").read_text().splitlines()
    return next(line.partition("=")[2] for line in lines if line.startswith("directory.id="))
