"""Parses and formats the moments that name an earlier state: an offset of the metadata log, or a time (pure)."""

import datetime
import re
from typing import Any, Final, NamedTuple

from quorate.metadata.command_errors import option_value

FORMS: Final = (
    "give an offset, a time before now such as 10m, 2h or 3d,\n"
    "or a time such as 09:55 (today), '2026-03-02 09:55' or 2026-03-02T08:55:30Z"
)
_AGO: Final = re.compile("".join(f"(?:([0-9]{{1,9}}){unit})?" for unit in "dhms"))
_UNITS_MS: Final = (86_400_000, 3_600_000, 60_000, 1_000)
_TIME: Final = re.compile(
    r"(?P<date>\d{4}-\d\d-\d\d)?"
    r"(?:(?(date)[ T])(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?)"
    r" ?(?P<zone>Z|UTC|[+-]\d\d(?::?\d\d)?)?)?",
    re.ASCII,
)
"""`fromisoformat` alone accepts too much: it reads 09.55 as 0.55 seconds after nine."""


class Moment(NamedTuple):
    """A point in the metadata log. What a user names has only one of the two fields."""

    offset: int | None = None
    time_ms: int | None = None

    def __str__(self) -> str:
        offset = None if self.offset is None else f"offset {self.offset}"
        return ", ".join(filter(None, (offset, local_time(self.time_ms) if self.time_ms else None)))

    def document(self) -> dict[str, Any]:
        return self._asdict()

    def compare(self, first: int, last: int, time_ms: int) -> int:
        """Returns -1 if records with these offsets and this time are all before the moment, 1 if after it, else 0."""
        if self.offset is not None:
            return (first > self.offset) - (last < self.offset)
        return 0 if self.time_ms is None else (time_ms > self.time_ms) - (time_ms < self.time_ms)


def local_time(time_ms: int) -> str:
    """Formats a time in this machine's zone, with the offset from UTC. `parse_moment` accepts the result."""
    time = datetime.datetime.fromtimestamp(time_ms / 1000, datetime.UTC).astimezone()
    return time.isoformat(" ", "seconds")


def parse_moment(option: str, text: str, now_ms: int) -> Moment:
    """Parses an offset, a time before now such as 1h30m, or an ISO 8601 time.

    A time without a zone is local, and one without a date is today's.

    Raises:
        WrongUsage: the text is neither, or the time is impossible, ambiguous or in the future.
    """
    text = text.strip()
    with option_value(option, FORMS):
        if re.fullmatch(r"0|[1-9][0-9]{0,18}", text):  # 0955 is a time that lacks its colon
            return Moment(offset=int(text))
        if text and (ago := _AGO.fullmatch(text)):
            time_ms = now_ms - sum(
                int(count) * ms for count, ms in zip(ago.groups("0"), _UNITS_MS, strict=True)
            )
            if time_ms <= 0:
                raise ValueError(f"{text} ago is before 1970")
            return Moment(time_ms=time_ms)
        if not text or not (parts := _TIME.fullmatch(text)):
            raise ValueError(f"{text!r} is neither an offset nor a time")
        hour, rest, zone = parts["hour"] or "0", parts["rest"] or ":00", parts["zone"] or ""
        clock = f"{hour:0>2}{rest}{zone.replace('UTC', 'Z')}"
        today = datetime.datetime.fromtimestamp(now_ms / 1000, datetime.time.fromisoformat(clock).tzinfo)
        text = f"{parts['date'] or today.date()} {clock}"
        time = datetime.datetime.fromisoformat(text)
        if not 1970 < time.year < 9999:
            raise ValueError(f"the year {time.year} is out of range")
        first, second = time.timestamp(), time.replace(fold=1).timestamp()
        if first > second:
            raise ValueError(f"{text} does not exist in the local time zone, because the clocks went forward")
        moment = Moment(time_ms=round(first * 1000))
        if first < second:
            other = local_time(round(second * 1000))
            raise ValueError(f"{text} occurred twice in the local time zone: write '{moment}' or '{other}'")
        if first * 1000 > now_ms:
            raise ValueError(f"{moment} is in the future: it is now {local_time(now_ms)}")
        return moment
