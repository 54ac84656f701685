"""`quorate demo --kafka`, as the README prints it."""

import re

import pytest

from tests import ROOT
from tests.e2e.conftest import needs
from tests.rigs.commands import quorate

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]


def test_demo_swaps_all_voters_rolls_back_and_loses_nothing(tmp_path):
    needs("java")
    needs("mvn")
    users_flags = f"-javaagent:jmx_prometheus_javaagent.jar=127.0.0.1:7071:{tmp_path}/rules.yml"
    environment = {"TMPDIR": str(tmp_path), "KAFKA_OPTS": users_flags}
    (printed,) = re.findall(r"^    quorate (demo --kafka .*)", (ROOT / "README.md").read_text(), re.MULTILINE)
    done = quorate(*printed.split(), env=environment, within_s=1800)

    assert done.code == 0, done.out + done.err
    assert (done.out.count("runs Quorate."), done.out.count("runs Kafka again.")) == (3, 3)
    assert "Voter 101 leads, with two Kafka voters" in done.out
    assert "topics are there. No broker was restarted." in done.out
    assert "JMX" not in done.out
    assert not list(tmp_path.glob("quorate-*"))
