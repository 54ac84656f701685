import pathlib
import re

import pytest

from quorate.disks.metadata_logs.new_directory import sealed
from quorate.history.moments import Moment
from quorate.history.reader import LogReader
from quorate.history.search import TimeSearch
from quorate.history.stored_log import StoredLog
from quorate.metadata import records as r
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import ZERO_UUID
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
    log.write(r.NoOpRecord())
    log.time_ms += error_ms
    retain(log, "3")

    assert await retentions(reader(log, tmp_path), time_ms=wanted) == ["2", "3"]


@pytest.mark.parametrize("with_snapshot", [False, True])
@pytest.mark.parametrize("second", ["1", "2"])
async def test_a_time_that_the_log_passes_twice_needs_equal_states(log, tmp_path, second, with_snapshot):
    first, wanted = retain(log, "1"), log.time_ms + 1
    log.write(r.NoOpRecord())
    log.time_ms -= 200
    retain(log, second)
    count = len(log.batches)
    last = [log.write(r.NoOpRecord()) for _ in range(5)][2]
    stored = reader(log, tmp_path, count if with_snapshot else None)

    if second == "1":
        assert await retentions(stored, time_ms=wanted) == ["1", "1"]
        return
    with pytest.raises(Refused) as raised:
        await stored.at(Moment(time_ms=wanted))
    assert raised.value.remedy == f"choose --at {first} or --at {last}"


async def test_a_time_in_a_silence_has_the_state_before_it_and_a_warning(log, tmp_path):
    offset, time_ms = retain(log, "1"), log.time_ms
    log.time_ms += 600_000
    retain(log, "2")
    warnings = CollectedWarnings()
    stored = LogReader(StoredLog.at(pathlib.Path(log.save(tmp_path / "node"))), warnings)

    assert str(await stored.at(Moment(time_ms=time_ms + 300_000))) == str(Moment(offset, time_ms))
    assert "the quorum was down" in repr(vars(warnings))


async def test_a_time_in_the_gap_of_a_recovery_is_refused(log, tmp_path):
    retain(log, "1")
    zero = {"previous_recovery_id": ZERO_UUID, "source_directory_id": ZERO_UUID, "time_ms": 0, "digest": b""}
    texts = {"kind": "restore", "operator": "", "source": "", "shown": ()}
    place = {"source_end_offset": log.end, "source_epoch": 0, "epoch": log.epoch}
    kept = log.write(r.QuorumRecoveryRecord(recovery_id=log.new_id(), **zero, **texts, **place))
    count, time_ms = len(log.batches), log.time_ms
    log.time_ms += 5_000
    log.elect(1, 2)
    retain(log, "2")
    reader(log, tmp_path, count)
    snapshot = next(StoredLog.at(tmp_path / "node").history(from_newest=True))

    def image_at(time_ms):
        search = TimeSearch(time_ms)
        assert all(map(search.take, [snapshot, *log.batches[count:]]))
        return search.image(is_current=False)

    assert (image_at(time_ms).offset, image_at(log.time_ms - 1).offset) == (kept, kept + 1)
    with pytest.raises(Refused, match="no state") as raised:
        image_at(time_ms + 1)
    assert re.findall(r"--at (\d+)", raised.value.remedy) == [str(kept), str(kept + 1)]


@pytest.mark.parametrize("with_snapshot", [False, True])
async def test_a_change_is_found_by_any_of_its_offsets(log, tmp_path, with_snapshot):
    before = retain(log, "0")
    last = log.write(config("orders", "retention.ms", "1"), config("orders", "flush.ms", "1"))
    idle = log.write(r.NoOpRecord())
    again = retain(log, "2")
    stored = reader(log, tmp_path, len(log.batches) - 1 if with_snapshot else None)

    for offset in (last - 1, last):
        change, earlier, _ = await stored.change_at(offset)
        assert (change.offset, earlier.image.offset) == (last - 1, before)
        assert change.previous == {(TOPIC, "orders"): {"retention.ms": "0", "flush.ms": None}}
        assert change.changed_again == {((TOPIC, "orders"), "retention.ms"): again}
    for offset, message in ((idle, "Nothing has changed"), (again + 1, "does not reach")):
        with pytest.raises(Refused, match=message):
            await stored.change_at(offset)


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
