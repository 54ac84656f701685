"""Defines the error that lists the problems (blockers) which stop an offline migration or disk inspection on a
Kafka broker's host, each with its path and remedy (pure).
"""

from collections.abc import Iterable, Sequence
from typing import Final

from quorate.admin.text.wording import plural
from quorate.metadata.command_errors import Refused
from quorate.metadata.explained import error_text
from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.printable import Lines

REPAIR: Final = (
    "stop all brokers, and delete no TOPIC-N.HEX-stray: it may be the last copy of the messages. Then run "
    "`quorate migrate offline repair SERVER_PROPERTIES --manifest FILE` for all brokers"
)
"""The remedy for a broker that was started in KRaft mode before `prepare`."""

_SHOWN: Final = 20


def host_blocker(*, code: str, path: str, message: str, remedy: str) -> Finding:
    """Returns a finding that blocks a step on a broker's host."""
    return Finding(
        category=Category.BROKERS,
        severity=Severity.BLOCKER,
        code=code,
        path=path,
        message=message,
        remedy=remedy,
    )


class Blocked(Refused):
    """The error that reports all blockers of one broker. `broker` is None if its id is not known yet."""

    def __init__(self, broker: int | None, blockers: Sequence[Finding]) -> None:
        self.broker, self.blockers = broker, tuple(blockers)
        name = "This broker" if broker is None else f"Broker {broker}"
        first = blockers[0]
        what = f"{name} has {plural(len(blockers), 'blocker')}; nothing was changed."
        super().__init__(what, where=first.path, why=first.message, remedy=first.remedy)

    def text(self) -> str:
        blocks: list[str] = [
            error_text("", where=blocker.path, why=blocker.message, remedy=blocker.remedy)
            for blocker in self.blockers[:_SHOWN]
        ]
        if len(self.blockers) > _SHOWN:
            blocks.append(f"\n  and {len(self.blockers) - _SHOWN:,} more; --output json lists all")
        return Lines(self.what + "\n".join(blocks))

    def document(self) -> dict[str, object]:
        return super().document() | {
            "broker": self.broker,
            "blockers": [
                {
                    "code": blocker.code,
                    "path": blocker.path,
                    "words": blocker.message,
                    "remedy": blocker.remedy,
                }
                for blocker in self.blockers
            ],
        }


def raise_if_any(broker: int | None, blockers: Iterable[Finding]) -> None:
    if all_blockers := list(blockers):
        raise Blocked(broker, all_blockers)
