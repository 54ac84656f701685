"""The judge of the drawn disasters fails for each kind of harm, and excuses only what it should. No JVM runs."""

import attrs
import pytest

from tests.e2e.disasters.judge import Message, Promises

CONSUMED = Message(topic="orders", partition=0, offset=0, value="consumed")
WAITING = Message(topic="orders", partition=0, offset=1, value="waiting")
NEW = Message(topic="ledger", partition=1, offset=7, value="new")
ABORTED = Message(topic="ledger", partition=1, offset=3, value="aborted")


def recovered(on_disks: tuple[str, ...] = ("consumed", "waiting", "aborted")) -> Promises:
    promises = Promises(new={CONSUMED, WAITING}, consumed={CONSUMED})
    promises.survive(on_disks)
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


def test_judge_excuses_a_message_that_no_surviving_disk_holds() -> None:
    promises = recovered(on_disks=("consumed",))

    assert promises.judge_topics([CONSUMED, NEW]) == []
    assert promises.judge_group([NEW]) == []


def test_judge_excuses_a_deleted_topic_and_rejects_its_messages_in_a_successor() -> None:
    promises = recovered()
    promises.forget_topic("orders")

    assert promises.judge_topics([NEW]) == []
    assert "deleted" in promises.judge_topics([WAITING, NEW])[0]


def test_second_disaster_owes_the_messages_since_the_first() -> None:
    promises = recovered()

    assert promises.survive({"consumed", "new"}) == {WAITING}
    assert "a disk held are lost, in ledger-1" in promises.judge_topics([CONSUMED])[0]
