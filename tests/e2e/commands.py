"""Runs `quorate` commands against a cluster of real processes."""

import json
import random
import shutil
import sys
from typing import Any

import trio

from quorate.admin.clusters.cluster import Cluster, NodeProcess
from quorate.admin.clusters.cluster_files import ClusterFiles, format_spare


def reach(files: ClusterFiles, servers: str) -> list[str]:
    """The options with which a command connects and logs in to these servers."""
    login = [] if files.client_config is None else ["--command-config", str(files.client_config)]
    return ["--bootstrap", servers, *login]


async def quorum(
    cluster: Cluster[NodeProcess], *words: str, timeout_s: int = 30
) -> tuple[int, dict[str, Any]]:
    """The exit code and JSON document of a `quorum` command, or its text if it printed no JSON."""
    return await quorate(cluster, "quorum", *words, timeout_s=timeout_s)


async def quorate(
    cluster: Cluster[NodeProcess], *words: str, timeout_s: int = 30
) -> tuple[int, dict[str, Any]]:
    """As `quorum`, for a command of any group."""
    command = [sys.executable, "-m", "quorate.admin", *words]
    command += [*reach(cluster.files, cluster.files.bootstrap_controllers), "--output", "json"]
    command += ["--timeout", str(timeout_s)]
    done = await trio.run_process(command, capture_stdout=True, capture_stderr=True, check=False)
    document: dict[str, Any] = json.loads(done.stdout) if done.stdout else {"error": done.stderr.decode()}
    return done.returncode, document


def put_new_disk(cluster: Cluster[NodeProcess], node: NodeProcess, rng: random.Random) -> None:
    """Gives a stopped controller a newly formatted directory."""
    shutil.rmtree(node.files.data)
    format_spare(node.files, cluster.files.cluster_id, rng)


def directory_id(node: NodeProcess) -> str:
    """The id of the node's current directory."""
    lines = (node.files.data / "meta.properties").read_text().splitlines()
    return next(line.partition("=")[2] for line in lines if line.startswith("directory.id="))
