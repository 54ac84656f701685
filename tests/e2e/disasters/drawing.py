"""What a seed draws: a cluster, what happens after its backup, the runbook, and its mishaps (pure)."""

import enum
import functools
import random
from collections.abc import Callable, Sequence
from typing import Any, Final

import attrs

from tests.e2e.disasters.mishaps import (
    LATE_BROKERS,
    LOST_BROKERS,
    LOST_CHANGES,
    REBOOTS,
    STEPS_WITH_STOP,
    STEPS_WITHOUT_STOP,
    Manner,
    Mishap,
    Slip,
    Step,
    moments,
)

SERIES: Final = 30
"""So many seeds, from a multiple of this number, have every trait. The odd ones and the last six recover live."""
RELEASES: Final = ("4.4.0", "3.9.2")
THIRD_BROKER: Final = 3
"""Every cluster has the brokers 1 and 2. A third one is either added or lost, because each JVM is costly."""


class Runbook(enum.StrEnum):
    WITHOUT_STOP = "recover while the brokers serve"
    BROKERS_LOGS = "recover from the brokers' logs without inventories"
    BROKERS_LOGS_COMPARED = "recover from the brokers' logs with inventories"
    CONTROLLER_BEHIND = "recover from a controller that was behind, with inventories"
    RESTORE = "recover from the backup with inventories"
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
    is_one_host: bool
    """Otherwise the controller's host has only the files that the operator copies to it."""
    mishap: Mishap | None
    mishap_before: Step | None
    slips: tuple[Slip, ...]
    has_silent_hosts: bool = False
    """Failed hosts drop packets instead of refusing connections. The active controller's host is one of them."""

    @property
    def stops(self) -> bool:
        return self.runbook is not Runbook.WITHOUT_STOP

    @property
    def steps(self) -> tuple[Step, ...]:
        return STEPS_WITH_STOP if self.stops else STEPS_WITHOUT_STOP

    @property
    def has_current_log(self) -> bool:
        """Tells whether the recovery starts from metadata that knows where each partition is."""
        return self.runbook in (Runbook.WITHOUT_STOP, Runbook.BROKERS_LOGS, Runbook.BROKERS_LOGS_COMPARED)

    @property
    def loses_broker(self) -> bool:
        return self.mishap in LOST_BROKERS

    @property
    def brokers(self) -> tuple[int, ...]:
        """Those at the time of the backup."""
        return (1, 2, THIRD_BROKER) if self.loses_broker else (1, 2)

    def text(self) -> str:
        backup = "backup before the first client" if self.is_backup_early else "backup"
        parts = [
            f"{len(self.brokers)} brokers of {self.release}",
            self.log_dirs > 1 and f"{self.log_dirs} log dirs",
            self.controllers > 1 and f"{self.controllers} controllers",
            self.has_unclean_topic and "unclean elections",
            self.has_min_isr_topic and "min.insync.replicas=2",
            not self.has_current_log and backup,
            ", ".join(self.events),
            self.outage and self.outage.text(),
            self.open_transaction and f"an open transaction is {self.open_transaction}",
            self.runbook,
            self.is_one_host and "on one host",
            self.has_silent_hosts and "silent hosts",
            f"{self.mishap} before {self.mishap_before}" if self.mishap_before else self.mishap,
            *(slip.text() for slip in self.slips),
        ]
        return "; ".join(part for part in parts if part)


_OFTEN: Final = (True, True, False)
_HALF: Final = (True, False)
_SELDOM: Final = (True, False, False, False)
_RARELY: Final = (True, *[False] * 7)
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
)
_STALE_FIRST_BROKER: Final = _OUTAGES[0]
_MISHAPS_OF_BOTH: Final = (
    None,
    Mishap.OLD_CONTROLLERS,
    Mishap.OLD_CONTROLLERS,
    Mishap.LATE_BROKER,
    Mishap.CUT_OFF_BROKER,
    Mishap.LOST_BROKER_RETURNS,
    Mishap.SECOND_ATTEMPT,
)
_MISHAPS_WITH_STOP: Final = (
    *_MISHAPS_OF_BOTH,
    Mishap.LATE_BROKER,
    Mishap.LOST_BROKER,
    Mishap.MISSING_DISK,
    Mishap.MISSING_DISK,
    Mishap.SECOND_ATTEMPT,
)
_MISHAPS_WITHOUT_STOP: Final = (
    *_MISHAPS_OF_BOTH,
    Mishap.LEADER_DIES,
    Mishap.LEADER_DIES,
    Mishap.LEADER_IS_GIVEN_UP,
    Mishap.LEADER_RESTARTS,
    Mishap.LEADER_RESTARTS,
)
_HOST_FAILURES: Final = (
    (Mishap.REBOOT, False),
    (Mishap.LATE_REBOOT, True),
    (Mishap.REBOOT_WHILE_ALONE, True),
    (Mishap.SIGTERM, False),
    (Mishap.SIGTERM, True),
    (None, True),
)
"""The mishaps of the last seeds of a series, and whether failed hosts are silent, which delays the ISRs' growth."""
_COMMANDS: Final = (Step.COLLECT, Step.CREATE, Step.SET_ASIDE, Step.JOIN)
SLIPS: Final = (
    *(Slip(step, Manner.REPEATED) for step in _COMMANDS),
    *(Slip(step, Manner.SKIPPED) for step in (Step.STOP, Step.COLLECT, Step.SET_ASIDE, Step.JOIN)),
    *(Slip(step, Manner.INTERRUPTED) for step in (Step.CREATE, Step.SET_ASIDE, Step.START, Step.JOIN)),
    *(Slip(step, Manner.EARLY) for step in (Step.COLLECT, Step.SET_ASIDE, Step.JOIN, Step.BROKERS)),
)
_FLUSHES: Final = {Step.CREATE: 9, Step.SET_ASIDE: 4, Step.JOIN: 4}
"""Each command flushes at least so often."""


class _Dealer:
    """It has a shuffled pile for each trait, so that no card comes again while another one that fits is left."""

    def __init__(self, series: int) -> None:
        self.rng = random.Random(series)
        self._piles: dict[object, list[Any]] = {}

    def deal[T](self, trait: object, cards: Sequence[T], fits: Callable[[T], bool] = lambda _: True) -> T:
        pile: list[T] = self._piles.setdefault(trait, [])
        if not any(map(fits, pile)):
            pile += self.rng.sample(cards, len(cards))
        card = next(filter(fits, pile))
        pile.remove(card)
        return card


def draw(seed: int) -> Drawn:
    return _series(seed // SERIES)[seed % SERIES]


@functools.cache
def _series(number: int) -> list[Drawn]:
    dealer = _Dealer(number)
    series: list[Drawn] = []
    for index in range(SERIES - len(_HOST_FAILURES)):
        stops = index % 2 == 0
        mishap = dealer.deal(("mishap", stops), _MISHAPS_WITH_STOP if stops else _MISHAPS_WITHOUT_STOP)
        series.append(_with_slips(dealer, _disaster(dealer, mishap, stops=stops)))
    for mishap, is_silent in _HOST_FAILURES:
        drawn = attrs.evolve(
            _disaster(dealer, mishap, stops=False),
            outage=None,  # these failures need followers that are in sync
            has_silent_hosts=is_silent,
            controllers=3 if is_silent else 1,
        )
        series.append(_with_slips(dealer, drawn))
    return series


def _disaster(dealer: _Dealer, mishap: Mishap | None, *, stops: bool) -> Drawn:
    deal = dealer.deal
    possible_moments = moments(mishap, STEPS_WITH_STOP if stops else STEPS_WITHOUT_STOP)
    runbook = _runbook_with_stop(dealer, mishap) if stops else Runbook.WITHOUT_STOP
    outage = _outage(dealer, mishap, stops=stops)
    loses_disk = mishap is Mishap.MISSING_DISK
    log_dirs = 2 if loses_disk else deal("log dirs", (1, 2))
    needs_voters = runbook is Runbook.CONTROLLER_BEHIND or mishap is Mishap.OLD_CONTROLLERS
    # Without inventories, a stale broker that runs alone wins an unclean election. The topic's config asks for that.
    is_loss_lawful = runbook is Runbook.BROKERS_LOGS and outage is not None and outage.starts_first
    return Drawn(
        release=deal(("release", runbook), RELEASES),
        runbook=runbook,
        controllers=3 if needs_voters else 1,
        log_dirs=log_dirs,
        has_unclean_topic=deal("unclean", _OFTEN) and not is_loss_lawful,
        has_min_isr_topic=deal("min isr", _OFTEN),
        is_backup_early=deal("early backup", _HALF),
        events=_events(dealer, mishap, outage, log_dirs),
        outage=outage,
        open_transaction=None if loses_disk else deal("open transaction", (*OpenTransaction, None)),
        is_one_host=deal("one host", _SELDOM),
        mishap=mishap,
        mishap_before=deal((mishap, stops), possible_moments) if possible_moments else None,
        slips=(),
    )


def _runbook_with_stop(dealer: _Dealer, mishap: Mishap | None) -> Runbook:
    """The manual promises to cope with a mishap of stopped brokers only if there are inventories."""
    if mishap is None:
        return Runbook.BROKERS_LOGS
    return dealer.deal(
        "runbook", [one for one in Runbook if one not in (Runbook.WITHOUT_STOP, Runbook.BROKERS_LOGS)]
    )


def _outage(dealer: _Dealer, mishap: Mishap | None, *, stops: bool) -> Outage | None:
    if mishap is Mishap.SECOND_ATTEMPT or mishap in LOST_CHANGES:
        return None  # these make a replica stale by themselves
    if mishap is Mishap.MISSING_DISK:
        return _STALE_FIRST_BROKER
    if mishap in LATE_BROKERS:
        return dealer.deal("outage beside a late broker", (_STALE_FIRST_BROKER, None)) if stops else None
    return dealer.deal("outage", (*_OUTAGES, None))


def _events(
    dealer: _Dealer, mishap: Mishap | None, outage: Outage | None, log_dirs: int
) -> tuple[Event, ...]:
    cheap_events = (Event.ELECTIONS, Event.REASSIGNMENT, *_TOPIC_EVENTS)
    costly_events = (Event.RESTART,) if mishap in LOST_BROKERS else (Event.RESTART, Event.ADDED_BROKER)
    events = [event for event in cheap_events if dealer.deal(event, _OFTEN)]
    events += [event for event in costly_events if dealer.deal(event, _RARELY)]
    if log_dirs > 1:
        events.append(Event.OTHER_LOG_DIR)
    if outage:
        events = [event for event in events if event not in outage.events]
    dealer.rng.shuffle(events)
    return tuple(events)


def _with_slips(dealer: _Dealer, drawn: Drawn) -> Drawn:
    """The longer runbook gets two slips, and the shorter one gets one."""
    for _ in range(2 if drawn.stops else 1):
        slip = dealer.deal(("slip", drawn.stops), SLIPS, functools.partial(_can_happen, drawn))
        drawn = attrs.evolve(
            drawn,
            slips=(*drawn.slips, _placed(dealer.rng, slip, drawn.steps)),
            controllers=3 if slip.step is Step.JOIN else drawn.controllers,
            is_one_host=drawn.is_one_host and slip.step is not Step.COLLECT,  # one host needs no copies
        )
    return drawn


def _can_happen(drawn: Drawn, slip: Slip) -> bool:
    if slip.step not in drawn.steps or any(slip.step is other.step for other in drawn.slips):
        return False
    if slip.step is Step.BROKERS:
        return drawn.stops
    if slip.step is Step.JOIN:
        return drawn.mishap is not Mishap.OLD_CONTROLLERS and not drawn.has_silent_hosts
    if slip.step is Step.COLLECT and drawn.mishap in (*REBOOTS, Mishap.SIGTERM):
        return slip.manner is Manner.REPEATED  # the others can change which brokers count as absent
    if slip == Slip(Step.COLLECT, Manner.SKIPPED):
        is_one_away = drawn.mishap in (*LATE_BROKERS, Mishap.LEADER_DIES, Mishap.LEADER_IS_GIVEN_UP)
        return not is_one_away and drawn.runbook is not Runbook.BROKERS_LOGS
    return True


def _placed(rng: random.Random, slip: Slip, steps: Sequence[Step]) -> Slip:
    position = steps.index(slip.step)
    if slip.manner is Manner.REPEATED:
        return attrs.evolve(slip, before=rng.choice(steps[position + 1 :]))
    if slip.manner is Manner.EARLY and slip.step is not Step.COLLECT:
        return attrs.evolve(slip, before=rng.choice(steps[1:position]))
    if slip.manner is Manner.INTERRUPTED and slip.step in _FLUSHES:
        return attrs.evolve(slip, flush=rng.randint(1, _FLUSHES[slip.step]))
    return slip
