"""What a seed draws: a cluster, what happens after its backup, what is lost, and the runbook (pure)."""

import enum
import random
from typing import Final

import attrs

from tests.e2e.drawn_runs import deal

RELEASES: Final = ("4.4.0", "3.9.2")
THIRD_BROKER: Final = 3
"""Every cluster has the brokers 1 and 2. A third one is either added or lost, because each JVM is costly."""


class Runbook(enum.StrEnum):
    BROKERS_LOGS = "recover from the brokers' logs without inventories"
    BROKERS_LOGS_COMPARED = "recover from the brokers' logs with inventories"
    CONTROLLER_BEHIND = "recover from a controller that was behind, with inventories"
    RESTORE = "restore with inventories"
    RESTORE_HELD = "restore without inventories, and then with them"
    RESTORE_TWICE = "restore with inventories, and the same backup after a second disaster"


class Event(enum.StrEnum):
    """A change after the backup. Producers of every kind write after each."""

    RESTART = "restart"
    ELECTIONS = "elections"
    REASSIGNMENT = "reassignment"
    OTHER_LOG_DIR = "move to the other log dir"
    ADDED_BROKER = "added broker"
    NEW_TOPIC = "new topic"
    DELETED_TOPIC = "deleted topic"
    RECREATED_TOPIC = "recreated topic"
    ADDED_PARTITIONS = "added partitions"
    REASSIGNMENT_FROM_STALE = "reassignment away from it"
    REASSIGNMENT_TO_STALE = "unfinished reassignment to it"


class OpenTransaction(enum.StrEnum):
    """What becomes of a transaction that is open during the disaster."""

    COMMITTED = "committed by its producer"
    ABORTED = "aborted by a successor"


@attrs.frozen(kw_only=True)
class Outage:
    """A broker goes down some time before the disaster, so its replicas are stale."""

    broker: int
    is_killed: bool
    starts_first: bool
    """After the recovery it runs alone, before the others start. Otherwise it starts last."""
    events: tuple[Event, ...]

    def text(self) -> str:
        how = "killed" if self.is_killed else "stopped"
        when = "first" if self.starts_first else "last"
        return f"broker {self.broker} is {how} ({', '.join(('messages', *self.events))}) and starts {when}"


@attrs.frozen(kw_only=True)
class Drawn:
    release: str
    runbook: Runbook
    controllers: int
    log_dirs: int
    has_unclean_topic: bool
    has_min_isr_topic: bool
    is_backup_early: bool
    """No client ran before the backup, so it has no producer ids and no internal topics."""
    events: tuple[Event, ...]
    outage: Outage | None
    open_transaction: OpenTransaction | None
    loses_broker: bool

    @property
    def brokers(self) -> tuple[int, ...]:
        """Those at the time of the backup."""
        return (1, 2, THIRD_BROKER) if self.loses_broker else (1, 2)

    def text(self) -> str:
        parts = [
            f"{len(self.brokers)} brokers of {self.release}",
            self.log_dirs > 1 and f"{self.log_dirs} log dirs",
            self.controllers > 1 and f"{self.controllers} controllers",
            self.has_unclean_topic and "unclean elections",
            self.has_min_isr_topic and "min.insync.replicas=2",
            "backup before the first client" if self.is_backup_early else "backup",
            ", ".join(self.events),
            self.outage and self.outage.text(),
            self.open_transaction and f"an open transaction is {self.open_transaction}",
            self.loses_broker and f"broker {THIRD_BROKER} is lost",
            self.runbook,
        ]
        return "; ".join(part for part in parts if part)


_OFTEN: Final = (True, True, False)
_HALF: Final = (True, False)
_SELDOM: Final = (True, False, False, False)
_TOPIC_EVENTS: Final = (Event.NEW_TOPIC, Event.DELETED_TOPIC, Event.RECREATED_TOPIC, Event.ADDED_PARTITIONS)
_FROM_STALE: Final = Event.REASSIGNMENT_FROM_STALE
_TO_STALE: Final = Event.REASSIGNMENT_TO_STALE
_OUTAGES: Final = (
    Outage(broker=1, is_killed=False, starts_first=True, events=()),
    Outage(broker=2, is_killed=False, starts_first=True, events=(Event.RECREATED_TOPIC,)),
    Outage(broker=1, is_killed=True, starts_first=True, events=(_FROM_STALE, Event.DELETED_TOPIC)),
    Outage(broker=2, is_killed=False, starts_first=True, events=(_TO_STALE, Event.ADDED_PARTITIONS)),
    Outage(broker=1, is_killed=False, starts_first=True, events=(Event.NEW_TOPIC, _TO_STALE)),
    Outage(broker=2, is_killed=True, starts_first=False, events=()),
    Outage(broker=1, is_killed=False, starts_first=False, events=(Event.RECREATED_TOPIC, _FROM_STALE)),
    Outage(broker=2, is_killed=False, starts_first=False, events=(Event.DELETED_TOPIC, Event.NEW_TOPIC)),
    *[None] * 4,
)


def draw(seed: int) -> Drawn:
    runbook, release = deal(seed, "runbook", [(one, release) for one in Runbook for release in RELEASES])
    third_broker = deal(seed, "third broker", ("lost", "added", None, None, None))
    log_dirs = deal(seed, "log dirs", (1, 2))
    outage = deal(seed, "outage", _OUTAGES)

    cheap_events = (Event.ELECTIONS, Event.REASSIGNMENT, *_TOPIC_EVENTS)
    events = [event for event in cheap_events if deal(seed, event, _OFTEN)]
    if deal(seed, Event.RESTART, _SELDOM):
        events.append(Event.RESTART)
    if third_broker == "added":
        events.append(Event.ADDED_BROKER)
    if log_dirs > 1:
        events.append(Event.OTHER_LOG_DIR)
    if outage:
        events = [event for event in events if event not in outage.events]
    random.Random(seed).shuffle(events)

    # Without inventories, a stale broker that runs alone wins an unclean election. The topic's config asks for that.
    is_loss_lawful = runbook is Runbook.BROKERS_LOGS and outage is not None and outage.starts_first
    return Drawn(
        release=release,
        runbook=runbook,
        controllers=3 if runbook is Runbook.CONTROLLER_BEHIND else deal(seed, "controllers", [3, *[1] * 11]),
        log_dirs=log_dirs,
        has_unclean_topic=deal(seed, "unclean", _OFTEN) and not is_loss_lawful,
        has_min_isr_topic=deal(seed, "min isr", _OFTEN),
        is_backup_early=deal(seed, "early backup", _HALF),
        events=tuple(events),
        outage=outage,
        open_transaction=deal(seed, "open transaction", (*OpenTransaction, None)),
        # Only inventories take a lost broker out of the ISRs. As their last member it would keep partitions offline.
        loses_broker=runbook is not Runbook.BROKERS_LOGS and third_broker == "lost",
    )
