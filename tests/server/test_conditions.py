"""Conditions travel as values: the wording does not matter, and a reader ignores what it does not know."""

import pytest

from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.server.conditions import (
    NO_NODE,
    Condition,
    ConditionKind,
    conditions_of,
    conditions_text,
    remark_kinds_of,
)

LOCKOUT = Condition(ConditionKind.LOCKS_OUT, 2)
LOCKOUT_OF_0_10 = "Controller 2 gave up the leadership, because broker 7 did not reach it."


@pytest.mark.parametrize("kind", ConditionKind)
@pytest.mark.parametrize("node_id", [NO_NODE, 0, 2**31 - 1])
def test_a_condition_and_its_remark_arrive_whatever_the_wording(kind, node_id):
    condition = Condition(kind, node_id)
    response = DescribeQuorumResponse(
        remarks="Another problem.\nAny wording.", conditions=conditions_text([condition], {condition: 1})
    )

    assert conditions_of(response) == {condition}
    assert remark_kinds_of(response) == {(kind, "Any wording.")}


def test_unknown_kinds_and_fields_and_malformed_entries_are_ignored():
    entries = "later=1 not2locks-out=3 locks-out=2,since=5,remark=0,more locks-out=x locks-out all-fenced=1,remark=9"
    response = DescribeQuorumResponse(remarks="Text.", conditions=entries)

    assert conditions_of(response) == {LOCKOUT, Condition(ConditionKind.ALL_FENCED, 1)}
    assert remark_kinds_of(response) == {(ConditionKind.LOCKS_OUT, "Text.")}


def test_sentences_count_only_if_the_node_sends_no_conditions():
    remarks = f"{LOCKOUT_OF_0_10}\nAll brokers are fenced (id 7)."
    old = DescribeQuorumResponse(remarks=remarks)
    new = DescribeQuorumResponse(remarks=remarks, conditions=conditions_text([]))

    assert conditions_of(old) == {LOCKOUT}
    assert remark_kinds_of(old) == {(ConditionKind.ALL_FENCED, "All brokers are fenced (id 7).")}
    assert (conditions_of(new), remark_kinds_of(new)) == (set(), set())
