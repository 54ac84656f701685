"""Behind NAT, only a broker whose port is forwarded is fenced early. The scenario is in nat.py."""

import os
import pathlib
import subprocess
import sys

import pytest

from tests.e2e.conftest import needs
from tests.e2e.early_fencing import nat
from tests.e2e.junit.worker import namespace
from tests.e2e.kafka.cluster import NEWEST
from tests.rigs import jvms

pytestmark = [pytest.mark.e2e, pytest.mark.full]


def test_a_refusal_by_a_nat_router_does_not_fence_a_broker(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, pytestconfig: pytest.Config
) -> None:
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin:/sbin")
    for program in ("java", "mvn", "ip", "nft", "nsenter"):
        needs(program)
    jvms.release(NEWEST)  # Maven cannot download it inside the namespace

    command = [*namespace(), sys.executable, "-m", nat.__name__, str(tmp_path)]
    subprocess.run(command, cwd=pytestconfig.rootpath, check=True)
