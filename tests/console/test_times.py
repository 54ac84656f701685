"""The console and `quorate history` find the same state for a time, or refuse it for the same reason."""

import random
import re
from collections import Counter

import attrs
import pytest

from quorate.console import history_views
from quorate.console.query import Query
from quorate.console.sources import StoredSource
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.history.moments import Moment
from quorate.history.reader import LogReader
from quorate.history.replay import History
from quorate.history.search import TimeSearch
from quorate.history.stored_log import StoredLog
from quorate.history.times import MAX_SILENCE_MS
from quorate.metadata import records as r
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.reporting import CollectedWarnings
from quorate.raft.log.layout import pack_prefix, segment_name, snapshot_name
from tests.history.logs import Log, config
from tests.rigs.sizes import size

REFUSALS = ("more than once", "no state", "reach back", "does not reach")
CLOCK_STEPS_MS = (0, 0, 500, 500, 500, 20_000, MAX_SILENCE_MS, MAX_SILENCE_MS + 1, 200_000, -1, -900, -70_000)


def write_at(log, time_ms, value=None):
    log.time_ms = time_ms - 40
    return log.write(r.NoOpRecord() if value is None else config("orders", "retention.ms", value))


def retention(image):
    return image.configs.of(TOPIC, "orders").get("retention.ms")


def recover(log):
    zero = {"previous_recovery_id": ZERO_UUID, "source_directory_id": ZERO_UUID, "time_ms": 0, "digest": b""}
    texts = {"kind": "restore", "operator": "", "source": "", "shown": ()}
    place = {"source_end_offset": log.end, "source_epoch": 0, "epoch": log.epoch}
    log.write(r.QuorumRecoveryRecord(recovery_id=log.new_id(), **zero, **texts, **place))


def save(log, path, start=None):
    """Saves the log. With `start`, which is a batch and the image after it, the directory begins at that snapshot."""
    log.save(path)
    if start:
        batch, image = start
        (path / snapshot_name(batch.end)).write_bytes(
            b"".join(part.data for part in sealed(batch.end, image, None))
        )
        (path / segment_name(0)).unlink()
        base, data = batch.end_offset, b""
        for later in log.batches[log.batches.index(batch) + 1 :]:
            data += pack_prefix(base, len(data), base, later.data) + later.data
        (path / segment_name(base)).write_bytes(data)
    return path


def random_directory(rng, path):
    """Saves a log whose clock stands, runs, jumps and goes back. Returns its times."""
    log, start = Log(), None
    log.create("orders")
    beginning = rng.choice(["log", "snapshot", "recovery"])
    if beginning == "recovery":
        recover(log)
    if beginning != "log":
        start = log.batches[-1], log.image()
    first = len(log.batches) - 1
    for _ in range(rng.randint(1, 25)):
        time_ms = log.time_ms + rng.choice(CLOCK_STEPS_MS)
        write_at(log, time_ms, rng.choice([None, None, None, "1", "2", "3"]))
    save(log, path, start)
    return [batch.append_time_ms for batch in log.batches[first:]]


class Readers:
    """The console and the command on one directory."""

    @classmethod
    async def of(cls, path):
        readers, source = cls(), StoredSource(path, 1 << 24)
        await source.run()
        assert source.status()["error"] is None
        readers.window = source.history.window()
        readers.command = LogReader(StoredLog.at(path), CollectedWarnings())
        return readers

    def shown(self, moment):
        return retention(Query(self.window, {"at": moment}).state.image)

    def _refusal(self, error):
        """Returns the reason, and the values at the offsets that the error offers."""
        offsets = re.findall(r"(?:--at|offset) (\d+)", error.remedy or "")
        return next(text for text in REFUSALS if text in error.what), [*map(self.shown, offsets)]

    async def answer(self, time_ms):
        """Returns the value at a time or the refusal, and checks that both readers agree."""
        try:
            expected = retention((await self.command.at(Moment(time_ms=time_ms))).image)
        except Refused as error:
            expected = self._refusal(error)
        try:
            shown = self.shown(f"t{time_ms}")
        except Refused as error:
            shown = self._refusal(error)
        assert shown == expected, time_ms
        return shown


async def test_the_console_and_the_command_agree_on_random_logs(tmp_path):
    outcomes = Counter()
    for seed in range(size(12, full=1_000)):
        rng, path = random.Random(seed), tmp_path / str(seed)
        times = random_directory(rng, path)
        readers = await Readers.of(path)
        near = [rng.choice(times) + rng.choice([-1, 0, 0, 1, 10_000]) for _ in range(8)]
        for time_ms in (min(times) - 5_000, times[0] + 1, times[-1], max(times) + 1, *near):
            answer = await readers.answer(time_ms)
            outcomes[answer[0] if isinstance(answer, tuple) else "state"] += 1
        buckets = history_views.timeline(Query(readers.window, {}))["buckets"]
        assert sum(bucket["batches"] for bucket in buckets) == len(readers.window.steps) - 1

    assert outcomes.keys() == {"state", *REFUSALS}


async def test_only_the_times_that_a_clock_has_repeated_with_another_state_are_refused(tmp_path):
    log = Log()
    log.create("orders")
    zero_ms = log.time_ms
    for seconds, values in ((range(1, 22), {10: "1", 20: "2"}), (range(12, 90), {14: "3", 85: "4"})):
        for second in seconds:
            write_at(log, zero_ms + 1_000 * second, values.get(second))
    readers = await Readers.of(save(log, tmp_path / "node"))

    assert {
        second: await readers.answer(zero_ms + 1_000 * second) for second in (11, 15, 25, 84, 89, 90)
    } == {
        11: "1",
        15: ("more than once", ["1", "3"]),
        25: "3",
        84: "3",
        89: "4",
        90: ("does not reach", []),
    }


async def test_many_jumps_over_a_time_do_not_hide_the_clock_that_has_passed_it(tmp_path):
    log = Log()
    log.create("orders")
    wanted_ms = log.time_ms + 100_000
    for number in range(25):
        write_at(log, wanted_ms - 1, str(number))
        write_at(log, wanted_ms + (1 if number == 12 else 100_000))

    assert await (await Readers.of(save(log, tmp_path / "node"))).answer(wanted_ms) == "12"


async def test_the_time_of_the_last_record_is_not_hidden_by_an_earlier_jump(tmp_path):
    log = Log()
    log.create("orders")
    zero_ms = log.time_ms
    write_at(log, zero_ms + 3_600_000, "1")
    write_at(log, zero_ms + 60_000, "2")

    assert await (await Readers.of(save(log, tmp_path / "node"))).answer(log.time_ms) == "2"


async def test_a_snapshot_without_a_time_hides_no_later_time(tmp_path):
    log = Log()
    log.create("orders")
    image = log.image()
    start = log.batches[-1], attrs.evolve(image, provenance=attrs.evolve(image.provenance, append_time_ms=0))
    first_ms = log.time_ms + 500
    write_at(log, first_ms, "1")
    write_at(log, first_ms + 500, "2")
    readers = await Readers.of(save(log, tmp_path / "node", start))

    assert [await readers.answer(first_ms + more) for more in (-1, 1)] == [("reach back", []), "1"]


def test_a_running_cluster_has_not_changed_since_its_last_record():
    log = Log()
    window = log.history().window()

    assert window.index_at(f"t{log.time_ms + 1}") == len(window.steps) - 1
    with pytest.raises(WrongUsage, match="future"):
        window.index_at(f"t{10**18}")


def test_a_time_of_a_dropped_step_is_refused():
    log = Log()
    log.create("orders")
    for value in range(60):
        write_at(log, log.time_ms + 500, str(value))
    window = log.history(20_000).window()
    oldest_ms = window.steps[0].time_ms

    assert 1 < len(window.steps) < len(window.ticks) < len(window.steps) + 4 < 60
    assert window.index_at(f"t{oldest_ms}") == 0
    with pytest.raises(Refused, match="reach back"):
        window.index_at(f"t{oldest_ms - 1}")


@pytest.mark.parametrize(("ahead_ms", "is_repeated"), [(0, True), (3_600_000, False)])
def test_a_time_that_the_clock_has_also_passed_in_dropped_steps_is_refused(ahead_ms, is_repeated):
    """A clock that was far ahead has not passed that time, and so hides nothing."""
    log = Log()
    log.create("orders")
    zero_ms = log.time_ms
    for first_ms in (zero_ms + ahead_ms, zero_ms):
        for number in range(60):
            write_at(log, first_ms + 500 * number, f"{first_ms}{number}")
    window, moment = log.history(20_000).window(), f"t{log.time_ms - 1}"
    assert len(window.steps) < 60

    if is_repeated:
        with pytest.raises(Refused, match="reach back"):
            window.index_at(moment)
    else:
        assert window.index_at(moment) == len(window.steps) - 2


def test_a_running_console_that_has_dropped_steps_shows_the_commands_state_or_none():
    def answer(find, *arguments):
        try:
            image = find(*arguments)
        except Refused as error:
            return next(text for text in REFUSALS if text in error.what)
        return "reach back" if image is None else ("state", retention(image))

    def searched(log, time_ms):
        search = TimeSearch(time_ms)
        all(map(search.take, log.batches))
        return search.image(is_current=True)

    def shown(window, time_ms):
        return Query(window, {"at": f"t{time_ms}"}).state.image

    agreed = 0
    for seed in range(size(20, full=500)):
        rng, log = random.Random(seed), Log()
        log.create("orders")
        for number in range(30):
            write_at(log, log.time_ms + rng.choice(CLOCK_STEPS_MS), rng.choice([None, str(number)]))
        window = log.history(15_000).window()
        assert window.steps[0].last > 0
        for batch in log.batches[-12:]:
            time_ms = batch.append_time_ms + rng.choice([-1, 0, 1, 10_000])
            if (found := answer(shown, window, time_ms)) != "reach back":
                assert found == answer(searched, log, time_ms), (seed, time_ms)
                agreed += 1
    assert agreed > 50


@pytest.mark.parametrize(("step_ms", "most"), [(500, 30), (-500, 2_100)])
def test_the_times_of_idle_batches_take_bounded_memory(step_ms, most):
    log, history = Log(), History(1 << 24)
    for _ in range(2_500):
        write_at(log, log.time_ms + step_ms)
    for batch in log.batches:
        history.add(batch)

    assert len(history.window().ticks) < most
