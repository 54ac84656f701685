"""The time and the peak memory of `cluster health`, `topics list` and the console's broker page in a large cluster.

One controller serves a healthy cluster of `benchmarks mixed`, whose --directory it can share. The commands have their
default timeout, and their figures include the start. The console reads the same directory. Its page is timed by the two
requests that it sends, and its memory is that of the whole process.
"""

import argparse
import json
import pathlib
import re
import subprocess
import time
import urllib.request
from typing import Any

import trio

from benchmarks.commands import measured
from benchmarks.controllers.clusters import MIXED
from benchmarks.controllers.quorums import Quorate
from benchmarks.machine import resident_mb
from benchmarks.mixed import leaders
from benchmarks.mixed.options import CLUSTERS
from benchmarks.options import THIS_TREE, count
from quorate.admin.clusters.cluster import QUORATE
from quorate.admin.web.guards import TOKEN_HEADER


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--partitions",
        type=count,
        default=1_000_000,
        help="--directory keeps them for the next run (%(default)s)",
    )


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    side = Quorate(THIS_TREE)
    filled = (arguments.directory or directory) / f"quorate-{MIXED}-{arguments.partitions}"
    if not filled.exists():
        await leaders.fill(side, CLUSTERS[MIXED], arguments.partitions, filled)
    results = {}
    async with leaders.started(side, filled, directory, {}) as leader:
        for command in ("cluster health", "topics list"):
            line = f"{command} --bootstrap {leader.quorum.bootstrap_servers}"
            results[command] = await trio.to_thread.run_sync(measured, directory, line)
    results["broker page"] = await trio.to_thread.run_sync(_broker_page, filled)
    return results


def _broker_page(filled: pathlib.Path) -> dict[str, float]:
    began = time.perf_counter()
    command = [*QUORATE, "console", "--no-browser", "--directory", str(filled)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as console:
        try:
            assert console.stdout is not None
            greeting = "".join(console.stdout.readline() for _ in range(3))
            (url,), (token_file,) = (
                re.findall(r"http://[^\s/]+", greeting),
                re.findall(r": cat (.+)", greeting),
            )
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            opener.addheaders = [(TOKEN_HEADER, pathlib.Path(token_file).read_text().strip())]

            def get(path: str) -> Any:
                with opener.open(f"{url}/api/{path}", timeout=leaders.WITHIN_S) as response:
                    return json.load(response)

            while get("status")["loading"]:
                time.sleep(0.1)
            load_seconds = time.perf_counter() - began
            broker = get("overview")["brokers"][0]["broker"]
            began = time.perf_counter()
            get(f"broker?broker={broker}")
            get(f"partitions?broker={broker}")
            seconds = time.perf_counter() - began
            return {"load_seconds": load_seconds, "seconds": seconds, "mb": resident_mb(console.pid, "VmHWM")}
        finally:
            console.terminate()
