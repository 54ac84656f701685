"""The sweep covers each line, and sees the harm when a safeguard is missing. `tests.full` runs all its variants."""

import pathlib

import pytest

from tests.e2e.mixed import planted
from tests.e2e.sweep.cluster import METRICS_KEY, SweptCluster
from tests.e2e.sweep.sweep import sweep_in
from tests.e2e.sweep.variants import UNSEEN, variants
from tests.rigs.nodes import Kind


def test_each_line_of_the_file_is_dropped_or_falsified(tmp_path: pathlib.Path) -> None:
    with SweptCluster(tmp_path, Kind.KAFKA) as cluster:
        right = cluster.settings(cluster.new_node(Kind.QUORATE, cluster.places[3]))
        mistakes = variants(cluster, right)
    lines = [line for mistake in mistakes.values() for line in mistake.items()]

    assert all(value != right[key] for key, value in lines)
    assert right.keys() - dict(lines).keys() == {METRICS_KEY}, "the sweep watches the voter through that line"
    assert mistakes.keys() > UNSEEN[Kind.KAFKA] >= UNSEEN[Kind.QUORATE]
    assert len(mistakes) <= 40


@pytest.mark.e2e
@pytest.mark.full
async def test_a_variant_fails_without_each_safeguard(tmp_path: pathlib.Path) -> None:
    async with sweep_in(tmp_path, Kind.KAFKA) as sweep:
        for bug, variant, harm in (
            ("leads-when-unfit", "no-authorizer", "denied requests have succeeded"),
            ("keeps-denied-brokers", "broker-is-no-super-user", "the broker stays fenced"),
        ):
            sweep.cluster.swept.use_quorate(planted.launcher(bug))
            with pytest.raises(AssertionError, match=harm):
                await sweep.run(variant)
