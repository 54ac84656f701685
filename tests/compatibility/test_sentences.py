"""Today's nodes still write the sentences from which commands and nodes of 0.10.0 draw conclusions.

The patterns and texts here are copies from that release. Each test also gives the sentence to today's reader as a node
of 0.10.0 would send it. Delete this file together with `quorate.server.sentences_of_0_10`.
"""

import json
import re
import uuid
from types import SimpleNamespace

import attrs
import pytest

from quorate.controller.bootstrap.queries import from_response, to_response
from quorate.controller.findings_watch import FindingsWatch
from quorate.controller.handlers.recovery import KAFKA_BROKERS_BLOCKED
from quorate.controller.mixed.scram_restriction import SCRAM_RESTRICTION
from quorate.ensemble.peers import PeerService
from quorate.metadata.protocol.brokers import Feature
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.metadata.records.features import METADATA_VERSION
from quorate.raft.bootstrap.reports import running_report
from quorate.server import sentences_of_0_10
from quorate.server.conditions import Condition, ConditionKind, conditions_of, remark_kinds_of
from quorate.server.observations import NODE_REPORT
from tests.controller.cluster_state import config
from tests.controller.fitness.voters import LEADER, NO_AUTHORIZER, Voter
from tests.controller.hosted_controller import HostedController
from tests.controller.stepped_controller import registration

LOCKOUT = r"^Controller (\d+) (?:gives|gave) up the leadership, because broker"
REFUSAL = r"^Controller (\d+) has configuration drift, and refuses to be"
MISSING_VOTERS = r"Not a voter: member ([\d, ]+)"


def lines_of(voter):
    return "\n".join(finding.text for finding in voter.preference.findings())


def locking_out(*, yields_for_ms=0):
    follower = Voter(3)
    follower.preference.lockouts.locked_out = {7}
    follower.preference.lockouts._yields_until_ms = yields_for_ms
    return follower


@pytest.mark.parametrize(
    ("make_follower", "pattern", "kind"),
    [
        (locking_out, LOCKOUT, ConditionKind.LOCKS_OUT),
        (lambda: locking_out(yields_for_ms=1), LOCKOUT, ConditionKind.LOCKS_OUT),
        (lambda: Voter(3, NO_AUTHORIZER), REFUSAL, ConditionKind.REFUSES_TO_LEAD),
    ],
    ids=["gave up", "gives up", "refuses"],
)
def test_an_unfit_voter_and_its_leader_say_so_in_the_released_words(make_follower, pattern, kind):
    leader, follower, healthy = Voter(LEADER), make_follower(), Voter(2).reply()
    follower.ask({LEADER: healthy._replace(settings=leader.mixed.settings), 2: healthy})
    leader.ask({2: healthy, 3: follower.reply()})

    for text in map(lines_of, (follower, leader)):
        assert re.findall(pattern, text, re.MULTILINE) == ["3"]
        assert conditions_of(DescribeQuorumResponse(warnings=text)) == {Condition(kind, 3)}
    assert lines_of(follower) in lines_of(leader), "a command that asks both must show the line once"


def test_a_lockout_in_a_node_report_has_exactly_the_released_fields():
    follower = locking_out()
    follower.preference.update()

    lockout = json.loads(NODE_REPORT.read(follower.mixed.observed()))["lockout"]

    assert lockout.keys() == {"subject", "text", "is_outage", "is_logged", "for_administrators"}


def test_an_ensemble_leader_names_the_missing_voters_in_the_released_words():
    service = SimpleNamespace(
        _config=SimpleNamespace(settings=SimpleNamespace(voters={1, 2, 3, 4, 5})),
        _member=SimpleNamespace(why_too_few_joined=None),
    )

    (text,) = PeerService._missing_votes(service, [4, 5])

    assert re.findall(MISSING_VOTERS, text) == ["4, 5"]
    assert conditions_of(DescribeQuorumResponse(warnings=text)) == {
        Condition(ConditionKind.NOT_A_VOTER, id) for id in (4, 5)
    }


def test_the_remark_on_fenced_brokers_begins_as_released():
    node = HostedController(config())
    node.lead()
    node.start_brokers(1)
    node.pass_time(10_000)

    (finding,) = FindingsWatch(node.config, node.machine).findings()

    assert finding.text.startswith("All brokers are fenced")
    assert [condition.kind for condition in finding.conditions] == [ConditionKind.ALL_FENCED]
    assert remark_kinds_of(DescribeQuorumResponse(remarks=finding.text)) == {
        (ConditionKind.ALL_FENCED, finding.text)
    }


def test_the_remark_on_held_brokers_is_the_released_one():
    released = (
        "Apache Kafka's brokers are held back, because the backup was not compared with their disks: outdated "
        "metadata would make them delete messages. Stop the restored controllers, run `quorate storage set-aside "
        "--force` for each, and repeat `quorate storage restore` with --inventory for each broker, or with "
        "--accept-message-loss (docs/recovery.md)."
    )

    assert released == KAFKA_BROKERS_BLOCKED
    assert remark_kinds_of(DescribeQuorumResponse(remarks=released)) == {
        (ConditionKind.HOLDS_KAFKA_BROKERS, released)
    }


def test_the_rejection_of_an_old_broker_has_the_released_words():
    node = HostedController(config())
    node.lead()
    for id, levels in ((7, (1, 7)), (8, (998, 999))):  # broker 8 is too new
        feature = Feature(
            name=METADATA_VERSION, min_supported_version=levels[0], max_supported_version=levels[1]
        )
        node.call(attrs.evolve(registration(id), features=(feature,)))

    rejections = node.controller.refused_brokers

    assert {id: "The broker is too old" in why for id, why in rejections.items()} == {7: True, 8: False}
    assert sentences_of_0_10.old_brokers_in(rejections) == node.controller.old_brokers == {7}


@pytest.mark.parametrize("is_static", [True, False])
def test_the_veto_of_a_static_voter_begins_as_released_but_does_not_depend_on_that(is_static):
    meta = SimpleNamespace(node_id=2, directory_id=uuid.UUID(int=2), cluster_id="cluster", recovery_id=None)
    response = to_response(running_report(meta, SimpleNamespace(is_static=is_static, sets=()), "CONTROLLER"))

    assert response.reason.startswith("is in a static quorum") == is_static
    assert from_response(attrs.evolve(response, is_static_voter=False)).is_static_voter == is_static
    assert from_response(attrs.evolve(response, reason="any wording")).is_static_voter == is_static


def test_the_scram_restriction_is_the_released_finding():
    assert SCRAM_RESTRICTION.document() == {
        "code": "scram-login",
        "severity": "no-vote",
        "what": "The controller logs in by SCRAM.",
        "why": "a controller cannot look up SCRAM credentials before it is in the quorum, so voters that have all "
        "stopped could not elect a leader",
        "what_to_do": "to be a voter, use certificates, or PLAIN over TLS in sasl.mechanism.controller.protocol",
    }
