"""`quorate demo --kafka`, as a user runs it."""

import os
import subprocess

import pytest

from quorate.admin.clusters.cluster import QUORATE
from tests.e2e.conftest import needs

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]


def test_demo_swaps_all_voters_rolls_back_and_loses_nothing(tmp_path):
    needs("java")
    needs("mvn")
    environment = os.environ | {"TMPDIR": str(tmp_path)}

    done = subprocess.run(
        [*QUORATE, "demo", "--kafka", "4.4.0"], capture_output=True, text=True, env=environment, check=False
    )

    assert done.returncode == 0, done.stdout + done.stderr
    assert (done.stdout.count("is Quorate's."), done.stdout.count("is Kafka's again.")) == (3, 3)
    assert "topics are there. No broker was restarted." in done.stdout
    assert not list(tmp_path.glob("quorate-*"))
