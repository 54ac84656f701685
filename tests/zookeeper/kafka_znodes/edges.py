"""Reading a healthy tree with znodes added or removed, and listing its issues."""

from quorate.metadata.records import AnyDataRecord
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import Reading, ReadOptions
from tests.zookeeper.kafka_znodes.trees import Content, healthy_and


def read_with(more: Content, *without: str, **options: object) -> Reading:
    """The healthy tree with `more`, and `without` some of it."""
    return read(healthy_and(more, *without), ReadOptions(**options))  # type: ignore[arg-type]


def found(reading: Reading) -> list[tuple[str, str, str]]:
    """(severity, code, path) of all but the reassignment that the healthy tree has."""
    return [
        (issue.severity.value, issue.code, issue.path)
        for issue in reading.issues
        if issue.code != "reassigning"
    ]


def of(reading: Reading, kind: type[AnyDataRecord]) -> list[AnyDataRecord]:
    """The records of one kind."""
    return [record for record in reading.records() if isinstance(record, kind)]
