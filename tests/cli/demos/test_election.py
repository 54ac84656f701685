"""`quorate zookeeper demo` with real processes."""

import pytest

from tests.rigs.commands import quorate

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_the_demo_survives_both_kills_and_leaves_nothing(tmp_path):
    ran = quorate("zookeeper", "demo", env={"TMPDIR": str(tmp_path)})

    assert ran.code == 0, ran.out + ran.err
    assert ran.out.count("<- leads, token") == 3
    assert "kept its connection" in ran.out
    assert "The same worker leads, with the same token." in ran.out
    assert list(tmp_path.iterdir()) == []
