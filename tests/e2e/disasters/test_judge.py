"""The judge of the drawn disasters fails for each kind of harm, and excuses only what it should. No JVM runs."""

import attrs
import pytest

from quorate.procedures.recovery.remarks import RemarkKind
from tests.e2e.disasters.judge import OTHER_DECISIONS, RISKS, Message, Promises

CONSUMED = Message(topic="orders", partition=0, offset=0, value="consumed")
WAITING = Message(topic="orders", partition=0, offset=1, value="waiting")
NEW = Message(topic="ledger", partition=1, offset=7, value="new")
ABORTED = Message(topic="ledger", partition=1, offset=3, value="aborted")


def recovered() -> Promises:
    promises = Promises(new={CONSUMED, WAITING}, consumed={CONSUMED})
    promises.note_disaster()
    promises.new.add(NEW)
    return promises


def test_judge_accepts_a_recovery_that_kept_everything() -> None:
    assert recovered().judge_topics([CONSUMED, WAITING, NEW]) == []
    assert recovered().judge_group([WAITING, NEW]) == []


@pytest.mark.parametrize(
    ("read", "words"),
    [
        ([CONSUMED, NEW], "a disk held are lost, in orders-0; the first is waiting at offset 1"),
        ([CONSUMED, attrs.evolve(WAITING, offset=2), NEW], "a disk held are lost"),
        ([CONSUMED, WAITING], "acknowledged and not stored, in ledger-1"),
        ([CONSUMED, WAITING, NEW, ABORTED], "the first is aborted"),
        ([CONSUMED, WAITING, NEW, attrs.evolve(NEW, offset=8)], "the first is new at offset 8"),
    ],
)
def test_judge_names_what_the_topics_lack_or_should_not_have(read: list[Message], words: str) -> None:
    assert words in recovered().judge_topics(read)[0]


@pytest.mark.parametrize(
    ("read", "words"),
    [
        ([], "2 messages did not reach the group"),
        ([NEW], "did not reach the group, in orders-0"),
        ([CONSUMED, WAITING, NEW], "reached the group again, in orders-0"),
    ],
)
def test_judge_names_a_group_that_stalls_skips_or_starts_over(read: list[Message], words: str) -> None:
    (fault,) = recovered().judge_group(read)

    assert words in fault


@pytest.mark.parametrize(("subject", "broker"), [("orders-0", None), ("orders", None), ("broker 3", 3)])
def test_judge_excuses_a_message_on_a_lost_disk_if_a_report_has_named_the_risk(
    subject: str, broker: int | None
) -> None:
    promises = recovered()
    promises.note_destroyed({"waiting"}, broker=broker)
    promises.note_report([{"kind": "lost_broker", "subject": subject}])

    assert promises.judge_topics([CONSUMED, NEW]) == []
    assert promises.judge_group([NEW]) == []


@pytest.mark.parametrize(
    ("kind", "subject"),
    [
        ("moved", "orders-0"),
        ("leader_alone", "orders-0"),
        ("truncated", "orders-0"),
        ("lost_broker", "orders-1"),
        ("lost_broker", "broker 3"),
    ],
)
def test_judge_names_a_loss_that_the_report_has_left_out(kind: str, subject: str) -> None:
    promises = recovered()
    promises.note_destroyed({"waiting"})
    promises.note_report([{"kind": kind, "subject": subject}])

    (fault,) = promises.judge_topics([CONSUMED, NEW])

    assert "no command has named that risk, in orders-0" in fault


@pytest.mark.parametrize(("given_up", "is_excused"), [(1, True), (2, False)])
def test_offline_warning_excuses_a_loss_only_after_its_broker_is_unregistered(
    given_up: int, is_excused: bool
) -> None:
    promises = recovered()
    promises.note_destroyed({"waiting"})
    promises.note_report(
        [{"kind": "waits", "subject": "orders-0", "text": "it waits for broker 1; the rest"}]
    )
    assert promises.judge_topics([CONSUMED, NEW])

    promises.note_given_up(given_up)

    assert (promises.judge_topics([CONSUMED, NEW]) == []) is is_excused


@pytest.mark.parametrize("risk", ["Messages may be lost.", "Broker 12 was absent, and leads again."])
def test_judge_rejects_an_accepted_risk_that_the_operator_has_not_chosen(risk: str) -> None:
    promises = recovered()
    promises.note_report([{"kind": "absent_broker", "subject": "broker 12"}])
    promises.note_given_up(1)

    unchosen, unnamed = promises.judge_accepted([risk], must_name_loss=True)

    assert "the operator has not accepted" in unchosen
    assert "names no accepted loss" in unnamed
    assert promises.judge_accepted(["Broker 1 was given up."], must_name_loss=True) == []


def test_judge_excuses_announced_duplicates_of_librdkafka_but_no_loss() -> None:
    promises = Promises(librdkafka_values={"waiting", "new"})
    with_duplicate = [WAITING, NEW, attrs.evolve(NEW, offset=8)]
    assert "duplicates" in promises.judge_librdkafka(with_duplicate)[0]

    promises.note_report([{"kind": "leader_alone", "subject": "duplicates"}])

    assert promises.judge_librdkafka(with_duplicate) == []
    assert "are lost, such as waiting" in promises.judge_librdkafka([NEW])[0]


def test_report_excuses_no_message_that_a_disk_held() -> None:
    promises = recovered()
    promises.note_report([{"kind": kind, "subject": "orders-0"} for kind in RISKS])

    assert "a disk held are lost" in promises.judge_topics([CONSUMED, NEW])[0]


def test_judge_excuses_a_group_only_where_it_had_read_what_is_gone() -> None:
    promises = recovered()
    promises.note_destroyed({"consumed"})

    (fault,) = promises.judge_group([])

    assert "did not reach the group, in ledger-1;" in fault


def test_risks_are_kinds_of_the_report() -> None:
    assert {*RISKS, *OTHER_DECISIONS, "waits", "leader_alone"}.issubset(
        kind.name.lower() for kind in RemarkKind
    )


def test_judge_excuses_a_deleted_topic_and_rejects_its_messages_in_a_successor() -> None:
    promises = recovered()
    promises.forget_topic("orders")

    assert promises.judge_topics([NEW]) == []
    assert "deleted" in promises.judge_topics([WAITING, NEW])[0]


def test_second_disaster_owes_the_messages_since_the_first() -> None:
    promises = recovered()
    promises.note_disaster()

    assert "a disk held are lost, in ledger-1" in promises.judge_topics([CONSUMED, WAITING])[0]
