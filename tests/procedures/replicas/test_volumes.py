"""The space of a broker's log directories, and the sizes of its replicas."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from quorate.admin.text.wording import byte_size
from quorate.metadata.protocol import log_dirs
from quorate.procedures.replicas.disks import read_disks
from quorate.procedures.replicas.volumes import Space
from tests.procedures.replicas.fake_volumes import Volume, describe_volumes

_TB = 10**12


async def _read(response):
    session = SimpleNamespace(call_each=AsyncMock(return_value={1: response}))
    return (await read_disks(session, {1: None}, with_replicas=True))[1]


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        pytest.param(Volume(total=_TB, other_bytes=_TB // 2), (_TB, _TB // 2), id="one volume"),
        pytest.param(Volume(total=_TB, other_bytes=_TB // 2 + 9_000), (_TB, _TB // 2), id="written between"),
        pytest.param(Volume(total=_TB, other_bytes=_TB // 4), (2 * _TB, 5 * _TB // 4), id="two volumes"),
        pytest.param(Volume(is_offline=True), (_TB, _TB // 2), id="offline"),
        pytest.param(Volume(), None, id="unknown"),
    ],
)
async def test_a_broker_has_the_space_of_its_distinct_online_volumes(other, expected):
    volumes = [Volume(path="/a", total=_TB, other_bytes=_TB // 2), other]

    disks = await _read(describe_volumes(volumes, {}, log_dirs.DescribeLogDirsRequest()))

    assert disks.space == (expected and Space(total=expected[0], usable=expected[1]))


@pytest.mark.parametrize("order", [1, -1])
async def test_a_future_replica_is_not_the_size_of_the_replica(order):
    def directory(path, size, is_future):
        replica = log_dirs.DescribeLogDirsPartition(
            partition_index=0, partition_size=size, offset_lag=0, is_future_key=is_future
        )
        topic = log_dirs.DescribeLogDirsTopic(name="t", partitions=(replica,))
        return log_dirs.DescribeLogDirsResult(log_dir=path, topics=(topic,))

    results = (directory("/a", 1000, False), directory("/b", 7, True))[::order]

    assert (await _read(log_dirs.DescribeLogDirsResponse(results=results))).sizes == {("t", 0): 1000}


@pytest.mark.parametrize(
    ("count", "text"), [(0, "0 B"), (1023, "1023 B"), (1536, "1.5 KiB"), (2**30 - 1, "1.0 GiB")]
)
def test_sizes_have_a_readable_unit(count, text):
    assert byte_size(count) == text
