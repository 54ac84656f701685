"""Two repeatable playbooks: one sets up users, ACLs, quotas and configs, and one removes the last three."""

from collections.abc import Sequence
from typing import Final

from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until

_ALICE: Final = "--allow-principal User:alice --topic orders"
_BOB: Final = "--allow-principal User:bob --topic shop. --resource-pattern-type prefixed"
_SET_UP: Final = (
    "topics create --topic orders --if-not-exists",
    "users alter --create --user alice --password first-secret",
    "users alter --create --user bob --add-config SCRAM-SHA-512=[password=other-secret]",
    f"acls add {_ALICE} --producer",
    f"acls add {_ALICE} --consumer --group billing",
    f"acls add {_BOB} --operation Read",
    f"acls remove {_BOB} --operation All --as-typed --yes",  # narrows what an earlier playbook granted
    "quotas alter --user alice --add-config producer_byte_rate=1234567",
    "quotas alter --user-defaults --add-config consumer_byte_rate=1234567",
    "configs alter --topic orders --add-config retention.ms=1234567000",
    "configs alter --broker-defaults --add-config log.retention.ms=1234567000",
)
_TEAR_DOWN: Final = (
    f"acls remove {_ALICE} --producer --yes",
    f"acls remove {_ALICE} --consumer --group billing --yes",
    f"acls remove {_BOB} --operation Read --yes",
    "quotas alter --user alice --delete-config producer_byte_rate",
    "quotas alter --user-defaults --delete-config consumer_byte_rate",
    "configs alter --topic orders --delete-config retention.ms",
    "configs alter --broker-defaults --delete-config log.retention.ms",
)
_EFFECTS: Final = (
    ("acls list --principal User:alice --principal User:bob", "ALLOW", 6),
    ("quotas list", "1234567", 2),
    ("configs describe --topic orders --broker-defaults", "1234567000", 2),
)
"""A command, a text, and how often it shows that text after the first playbook."""


def check_playbooks(options: Sequence[str]) -> None:
    """Runs each playbook twice on a cluster with an authorizer, and checks what it has stored."""

    def run(line: str) -> str:
        return call_main(*line.split(), *options).checked().out

    def wait_for(line: str, text: str, count: int) -> None:
        wait_until(lambda: run(line).count(text) == count, lambda: run(line), within_s=60)

    for playbook, is_stored in ((_SET_UP, True), (_TEAR_DOWN, False)):
        for line in playbook * 2:
            run(line)
        for line, text, count in _EFFECTS:
            wait_for(line, text, count if is_stored else 0)
