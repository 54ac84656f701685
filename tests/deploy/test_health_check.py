"""The image's health check holds for a member, whatever its zoo.cfg says about metrics."""

import json
import subprocess
import sys

import pytest

from quorate.ensemble.config.metrics_variable import METRICS_VARIABLE, further_metrics_address
from quorate.local.cluster import QUORATE
from quorate.network.addresses import Address
from tests.deploy.files import instruction
from tests.rigs.commands import environment
from tests.rigs.ports import free_port


@pytest.mark.parametrize(
    ("configured", "expected"),
    [
        (None, Address("0.0.0.0", 9464)),
        (Address("", 9464), None),
        (Address("", 7000), Address("127.0.0.1", 9464)),
        (Address("192.0.2.1", 9464), Address("127.0.0.1", 9464)),
    ],
)
def test_the_variable_exposes_no_more_than_a_configured_address(configured, expected):
    name, _, value = instruction("ENV").partition("=")

    assert further_metrics_address({name: value}, configured) == expected


@pytest.mark.slow
def test_the_health_check_passes_beside_a_member_with_another_metrics_port(tmp_path):
    zoo_cfg = tmp_path / "zoo.cfg"
    zoo_cfg.write_text(
        f"dataDir={tmp_path}/data\nclientPort=0\nclientPortAddress=127.0.0.1\n"
        f"metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={free_port()}\n"
    )
    variables = environment() | {METRICS_VARIABLE: f"127.0.0.1:{free_port()}"}
    _python, *arguments = json.loads(instruction("HEALTHCHECK").partition("CMD")[2])
    start = [*QUORATE, "zookeeper", "start", zoo_cfg]

    with subprocess.Popen(start, env=variables, stdout=subprocess.PIPE) as member:
        try:
            assert b"listens" in member.stdout.readline()
            subprocess.run([sys.executable, *arguments], env=variables, check=True, timeout=60)
        finally:
            member.kill()
