"""Writes that each change something once, for a cluster with the topic `orders`, broker 101 and an authorizer."""

from collections.abc import Callable, Sequence
from typing import Final

from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until

_TOPIC: Final = "configs alter --topic orders"
CONTROLLER_WRITES: Final = (
    "acls add --allow-principal User:app --operation Read --topic orders",
    "acls add --allow-principal User:app --operation Read --topic orders --allow-host 10.0.0.1",
    "acls add --allow-principal User:app --operation Read --topic orders --resource-pattern-type prefixed",
    "acls add --deny-principal User:app --operation Read --topic orders",
    f"{_TOPIC} --add-config retention.ms=604800000",  # the inherited value
    f"{_TOPIC} --add-config retention.ms=604800000,min.cleanable.dirty.ratio=0.50,preallocate=TRUE",
    f"{_TOPIC} --add-config retention.ms=604800001",
    f"{_TOPIC} --append-config cleanup.policy=compact",
    f"{_TOPIC} --subtract-config cleanup.policy=delete",
    f"{_TOPIC} --delete-config retention.ms,segment.ms",
    "configs alter --broker-defaults --add-config log.retention.ms=999999999",
    "configs alter --group billing --add-config consumer.session.timeout.ms=50000",
    "configs alter --group billing --delete-config consumer.session.timeout.ms",
    "configs alter --client-metrics all --add-config interval.ms=60000",
    "configs alter --client-metrics all --delete-config interval.ms",
)
"""A Kafka controller describes what these replace."""
BROKER_WRITES: Final = (
    "configs alter --broker 101 --add-config log.retention.ms=999999999",  # the cluster-wide value
    "configs alter --broker 101 --delete-config log.retention.ms",
    "configs alter --broker-defaults --delete-config log.retention.ms",
    "quotas alter --user app --client web --add-config producer_byte_rate=1024",
    "quotas alter --user app --add-config producer_byte_rate=1024",
    "quotas alter --user app --add-config producer_byte_rate=1024,request_percentage=0.5",
    "quotas alter --user-defaults --add-config producer_byte_rate=1024",
    "quotas alter --ip 10.0.0.1 --add-config connection_creation_rate=10",
    "quotas alter --user app --delete-config request_percentage,consumer_byte_rate",
)
"""These follow `CONTROLLER_WRITES`."""
SECRET_WRITE: Final = "configs alter --broker 101 --add-config plugin.password=secret"
"""Nodes hide the value of every key that they do not know."""

type Changes = Callable[[str], list[bool | None]]


def changes_at(options: Sequence[str]) -> Changes:
    """Returns a function that runs a command with these options, and returns `changed` of each item."""

    def changes(line: str) -> list[bool | None]:
        items, *_ = call_main(*line.split(), *options, "--json").checked().json().values()
        return [item["changed"] for item in items]

    return changes


def check_changes_once(changes: Changes, line: str, *, repeated: bool | None = False) -> None:
    """Checks a dry run, the write and its repetition. The last waits until the node has learned of the write."""
    has_dry_run = not line.startswith("acls")
    if has_dry_run:
        assert changes(f"{line} --dry-run") == [True], line
    assert changes(line) == [True], line
    wait_until(lambda: changes(line) == [repeated], lambda: line, within_s=60)
    if has_dry_run:
        assert changes(f"{line} --dry-run") == [repeated], line
