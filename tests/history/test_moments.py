import datetime

import pytest

from quorate.history.moments import Moment, parse_moment
from quorate.metadata.command_errors import WrongUsage
from tests.history.logs import central_european_time  # noqa: F401 - a fixture


def ms(utc: str) -> int:
    return round(datetime.datetime.fromisoformat(f"{utc}Z").timestamp() * 1000)


NOW = ms("2026-11-02T23:30")  # it is 00:30 on the 3rd there


@pytest.mark.parametrize(
    ("text", "utc", "shown"),
    [
        ("2026-03-02 09:55", "2026-03-02T08:55", "2026-03-02 09:55:00+01:00"),
        ("2026-07-02T09:55:07.250", "2026-07-02T07:55:07.250", "2026-07-02 09:55:07+02:00"),
        ("2026-03-02T09:55Z", "2026-03-02T09:55", "2026-03-02 10:55:00+01:00"),
        ("2026-10-25 02:30:00+01:00", "2026-10-25T01:30", "2026-10-25 02:30:00+01:00"),
        ("2026-03-02", "2026-03-01T23:00", "2026-03-02 00:00:00+01:00"),
        (" 0:15 ", "2026-11-02T23:15", "2026-11-03 00:15:00+01:00"),
        ("2026-03-02 9:55", "2026-03-02T08:55", "2026-03-02 09:55:00+01:00"),
        ("2026-03-02 09:55:12 -0500", "2026-03-02T14:55:12", "2026-03-02 15:55:12+01:00"),
        ("23:15 UTC", "2026-11-02T23:15", "2026-11-03 00:15:00+01:00"),
        ("23:15Z", "2026-11-02T23:15", "2026-11-03 00:15:00+01:00"),
    ],
)
def test_a_time_without_a_zone_is_local_and_is_shown_as_it_was_read(text, utc, shown):
    moment = parse_moment("--at", text, NOW)

    assert (moment, str(moment)) == (Moment(time_ms=ms(utc)), shown)


@pytest.mark.parametrize(
    ("text", "seconds"), [("10m", 600), ("2h", 7_200), ("3d", 259_200), ("1h30m", 5_400), ("90s", 90)]
)
def test_a_duration_is_a_time_before_now(text, seconds):
    assert parse_moment("--at", text, NOW) == Moment(time_ms=NOW - seconds * 1000)


def test_a_number_is_an_offset():
    assert str(parse_moment("--at", "0", NOW)) == "offset 0"


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("2026-02-30 10:00", "range"),
        ("25:00", "hour"),
        ("2026-03-29 02:30", "does not exist"),
        ("2026-10-25 02:30", "'2026-10-25 02:30:00+02:00' or '2026-10-25 02:30:00+01:00'"),
        ("10:00", "2026-11-03 10:00:00+01:00 is in the future"),
        ("0001-01-01", "year 1"),
        ("99999d", "before 1970"),
        *((text, "neither") for text in ("10M", "m", "-10m", "1.5h", "10 m", "30m1h")),
        *((text, "neither") for text in ("", "-5", "²", "ten", "03/02/2026", "2026-03-02+01:00", "9" * 30)),
        *((text, "neither") for text in ("0955", "2026-03-02 09.55", "2026-03-02 09-15", "00:15.30")),
    ],
)
def test_an_impossible_or_ambiguous_time_is_an_error(text, why):
    with pytest.raises(WrongUsage) as raised:
        parse_moment("--at", text, NOW)

    assert why in raised.value.why
