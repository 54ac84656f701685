import pytest

from quorate.disks.metadata_logs.new_directory import sealed
from quorate.history.moments import Moment
from quorate.history.reader import LogReader
from quorate.history.stored_log import StoredLog
from quorate.metadata import records as r
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.reporting import CollectedWarnings
from quorate.raft.log.layout import snapshot_name
from tests.history.logs import Log, config

pytestmark = pytest.mark.trio


@pytest.fixture
def log():
    made = Log()
    made.create("orders")
    return made


def retain(log, *values):
    return log.write(*(config("orders", "retention.ms", value) for value in values))


def reader(log, path, snapshot_after=None):
    """With `snapshot_after`, the directory also has a snapshot of that many batches."""
    log.save(path / "node")
    if snapshot_after:
        builder = ImageBuilder()
        for batch in log.batches[:snapshot_after]:
            builder.add(batch)
        id = log.batches[snapshot_after - 1].end
        file = next(path.rglob("*.log")).with_name(snapshot_name(id))
        file.write_bytes(b"".join(batch.data for batch in sealed(id, builder.image(), None)))
    return LogReader(StoredLog.at(path / "node"), CollectedWarnings())


async def retentions(reader, **moment):
    states = await reader.earlier_and_current(Moment(**moment))
    return [state.image.configs.of(TOPIC, "orders").get("retention.ms") for state in states]


@pytest.mark.parametrize("with_snapshot", [False, True])
async def test_each_offset_and_time_names_its_state(log, tmp_path, with_snapshot):
    places = {value: (retain(log, value), log.time_ms) for value in "12345"}
    stored = reader(log, tmp_path, len(log.batches) - 2 if with_snapshot else None)

    for (value, (offset, time_ms)), previous in zip(places.items(), [None, *"1234"], strict=True):
        assert await retentions(stored, offset=offset) == [value, "5"]
        assert await retentions(stored, time_ms=time_ms) == [value, "5"]
        assert await retentions(stored, time_ms=time_ms - 1) == [previous, "5"]


async def test_a_part_of_a_batch_is_not_a_state(log, tmp_path):
    before = retain(log, "0")
    last = retain(log, "1", "2", "3")
    stored = reader(log, tmp_path)

    assert await retentions(stored, offset=last - 1) == ["0", "3"]
    earlier, _ = await stored.earlier_and_current(Moment(last - 1))
    assert str(earlier).startswith(f"offset {before}, ")
    assert str(earlier).endswith(f"before the change at offset {last - 1}")


async def test_an_unfinished_transaction_is_not_part_of_a_state(log, tmp_path):
    retain(log, "1")
    log.write(r.BeginTransactionRecord())
    inside = retain(log, "2")
    log.write(r.EndTransactionRecord())

    assert await retentions(reader(log, tmp_path), offset=inside) == ["1", "2"]


@pytest.mark.parametrize("error_ms", [-3_600_000, 3_600_000])
async def test_a_wrong_clock_hides_no_other_time(log, tmp_path, error_ms):
    log.time_ms += error_ms
    retain(log, "1")
    log.time_ms -= error_ms
    retain(log, "2")
    wanted = log.time_ms + 1
    log.time_ms += error_ms
    retain(log, "3")

    assert await retentions(reader(log, tmp_path), time_ms=wanted) == ["2", "3"]


async def test_a_moment_outside_the_retained_history_is_an_error(log, tmp_path):
    offset = retain(log, "1")
    whole = reader(log, tmp_path, len(log.batches))
    truncated = LogReader(StoredLog.at(max(tmp_path.rglob("0*.checkpoint"))), CollectedWarnings())

    assert await retentions(truncated, offset=offset) == ["1", "1"]
    for stored, moment, why in [
        (truncated, Moment(offset - 1), f"it begins at offset {offset}, "),
        (truncated, Moment(time_ms=log.time_ms - 1), f"it begins at offset {offset}, "),
        (whole, Moment(time_ms=log.batches[0].append_time_ms - 1), "it begins at offset 0, "),
        (whole, Moment(offset + 1), f"it ends at offset {offset}, "),
        (whole, Moment(time_ms=log.time_ms + 1), f"it ends at offset {offset}, "),
    ]:
        with pytest.raises(Refused) as raised:
            await stored.earlier_and_current(moment)
        assert raised.value.why.startswith(why)
