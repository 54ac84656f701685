"""The checker of histories is checked: with histories that are fine, and with each kind that is not."""

from collections.abc import Sequence

from quorate.sim.history import Ending, History, Observed, Operation, OperationKind


class HistoryBuilder:
    """A history built step by step; every step takes one moment."""

    def __init__(self) -> None:
        self.history = History()
        self._moment = 0

    def begin(self, kind: OperationKind, count: int = 1) -> Operation:
        self._moment += 1
        return self.history.begin(1, kind, "t", self._moment, count)

    def end(self, operation: Operation, ending: Ending = Ending.DONE) -> Operation:
        self._moment += 1
        operation.ending, operation.ended = ending, self._moment
        return operation

    def do(self, kind: OperationKind, ending: Ending = Ending.DONE, count: int = 1) -> Operation:
        return self.end(self.begin(kind, count), ending)

    def read(self, *seen: object, stale: bool = True) -> None:
        operation = self.do(OperationKind.READ)
        operation.seen = (int(str(seen[0])), str(seen[1])) if seen else None
        operation.stale = stale

    def is_linearizable(self, *effects: str) -> bool:
        return self.history.problem({"t": effects}) is None


def created(operation: Operation) -> Sequence[str]:
    return ("created", operation.value, *["partition"] * operation.count)


def test_the_checker_accepts_a_sequential_history() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE)
    change = built.do(OperationKind.SET)
    built.read(1, change.value)
    built.do(OperationKind.GROW, count=3)
    built.do(OperationKind.DELETE)
    built.do(OperationKind.SET, Ending.REJECTED)
    built.read()

    assert built.is_linearizable(*created(create), change.value, "partition", "partition", "deleted")


def test_the_checker_rejects_an_acknowledged_write_missing_from_the_log() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE)
    built.do(OperationKind.DELETE)

    assert not built.is_linearizable(*created(create))
    assert built.is_linearizable(*created(create), "deleted")


def test_the_checker_rejects_a_logged_write_that_no_client_sent() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE)

    assert not built.is_linearizable(*created(create), "deleted")


def test_a_delete_with_an_unknown_outcome_may_or_may_not_take_effect() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE)
    built.begin(OperationKind.DELETE)

    assert built.is_linearizable(*created(create))
    assert built.is_linearizable(*created(create), "deleted")


def test_two_deletes_cannot_both_have_deleted_one_topic() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE)
    built.do(OperationKind.DELETE)
    built.do(OperationKind.DELETE)

    assert not built.is_linearizable(*created(create), "deleted")


def test_only_concurrent_operations_may_be_reordered() -> None:
    at_once, in_turn = HistoryBuilder(), HistoryBuilder()
    first, second = at_once.begin(OperationKind.CREATE), at_once.begin(OperationKind.SET)
    at_once.end(second, Ending.REJECTED)
    at_once.end(first)
    third = at_once.do(OperationKind.SET)
    assert at_once.is_linearizable(*created(first), third.value)

    create = in_turn.do(OperationKind.CREATE)
    one, other = in_turn.do(OperationKind.SET), in_turn.do(OperationKind.SET)
    assert not in_turn.is_linearizable(*created(create), other.value, one.value)


def test_a_stale_read_is_accepted_only_where_stale_reads_are_allowed() -> None:
    for stale in (True, False):
        built = HistoryBuilder()
        create = built.do(OperationKind.CREATE)
        built.read(stale=stale)

        assert built.is_linearizable(*created(create)) is stale


def test_the_checker_rejects_a_read_of_a_future_write() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE)
    built.read(1, "100002")
    change = built.do(OperationKind.SET)
    change.value = "100002"

    assert not built.is_linearizable(*created(create), "100002")


def test_the_checker_rejects_unknown_topic_for_a_topic_that_existed() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE)
    built.do(OperationKind.SET, Ending.REJECTED)

    assert not built.is_linearizable(*created(create))


def test_the_checker_compares_partition_counts() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE, count=2)
    built.do(OperationKind.GROW, Ending.REJECTED, count=2)
    built.do(OperationKind.GROW, count=3)
    late = built.do(OperationKind.GROW, Ending.REJECTED, count=5)

    assert not built.is_linearizable(*created(create), "partition")
    built.history.operations.remove(late)
    assert built.is_linearizable(*created(create), "partition")


def test_a_partial_read_is_checked_on_the_fields_that_it_shows() -> None:
    for observed, seen, fine in (
        (Observed.PARTITIONS, (2, "9"), True),
        (Observed.PARTITIONS, (3, "9"), False),
        (Observed.VALUE, (9, "100001"), True),
        (Observed.VALUE, (9, "100002"), False),
    ):
        built = HistoryBuilder()
        create = built.do(OperationKind.CREATE, count=2)
        built.read(*seen, stale=False)
        built.history.operations[-1].observed = observed

        assert built.is_linearizable(*created(create)) is fine


def test_a_probe_is_checked_as_a_read_of_the_topics_existence() -> None:
    for ending, fine in ((Ending.REJECTED, True), (Ending.DONE, False)):
        built = HistoryBuilder()
        assert built.do(OperationKind.PROBE).ending is Ending.DONE
        create = built.do(OperationKind.CREATE)
        built.do(OperationKind.PROBE, ending)

        assert built.is_linearizable(*created(create)) is fine


def test_a_contradiction_is_reported_with_its_context() -> None:
    built = HistoryBuilder()
    create = built.do(OperationKind.CREATE)
    changes = [built.do(OperationKind.SET) for _ in range(200)]
    built.read(1, changes[100].value, stale=False)
    old = built.history.operations[-1]
    changes += [built.do(OperationKind.SET) for _ in range(200)]
    effects = (*created(create), *(one.value for one in changes))

    told = built.history.problem({"t": effects})
    assert told is not None
    assert f"cannot be: {old}" in told
    assert len(told.splitlines()) < 20
    built.history.operations.remove(old)
    assert built.is_linearizable(*effects)
