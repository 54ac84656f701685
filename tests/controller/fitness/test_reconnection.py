"""What the leader concludes from the brokers' handshakes and the voters' certificates."""

import math

import attrs
import pytest

from quorate.controller.fitness import reconnection
from quorate.controller.fitness.established_cas import EstablishedCas
from quorate.controller.fitness.reconnection import BrokerHandshake, Evidence
from quorate.network.certificate_reports import (
    CertificateReport,
    ClientCertificate,
    Handshake,
    ListenerReport,
    ServerCertificate,
)
from quorate.server.conditions import ConditionKind, conditions_text

NOW = 1_000.0
LASTING, NEAR_EXPIRY, EXPIRED = (math.inf, math.inf), (NOW - 1, NOW + 1), (NOW - 2, NOW - 1)
REJECTS, UNTRIED = ConditionKind.REJECTS_BROKERS, ConditionKind.UNTRIED
KEEPS, UNCHECKED = ConditionKind.KEEPS_NEEDED_CERTIFICATE, ConditionKind.CERTIFICATES_UNCHECKED


def voter(cas, trusted="abcxy", *, dates=LASTING, former_dates=LASTING, verifies=True, tried=""):
    """Each letter is a CA. The first of `cas` is the current one."""
    listener = ListenerReport(
        current=ServerCertificate(cas[0], *dates),
        former=tuple(ServerCertificate(ca, *former_dates) for ca in cas[1:]),
        anchors=frozenset(cas[0]),
        trusted=frozenset(trusted),
        verifies_clients=verifies,
    )
    return attrs.evolve(CertificateReport.of({"C": listener}), tried=frozenset(tried))


def broker(accepted="x", issuer="x", *, id=7, is_fallback=False, dates=LASTING, first_ca=None, digest="own"):
    client = issuer and ClientCertificate(digest, frozenset(issuer), *dates)
    return BrokerHandshake(id, "C", Handshake(accepted, is_fallback, client), first_ca)


def findings(voters, *handshakes, **evidence):
    """Voter 1 leads, and the CA `x` is established for all."""
    reports = dict(enumerate(voters, start=1))
    defaults = {"established": {(id, "x") for id in reports}, "voters": {*reports}}
    evidence = Evidence(
        leader_id=1, reports=reports, voter_listener="C", handshakes=handshakes, **defaults | evidence
    )
    return [*reconnection.findings(evidence, NOW)]


def verdict(*args, **evidence):
    """Returns what health does, and the voters with each condition."""
    problems, voters = findings(*args, **evidence), {}
    for kind, id in (condition for problem in problems for condition in problem.conditions):
        voters.setdefault(kind, set()).add(id)
    return "fails" if any(problem.is_outage for problem in problems) else "warns" if problems else "", voters


@pytest.mark.parametrize(
    ("cas", "handshake", "expected"),
    [
        ("x x x", broker(), ("", {})),
        ("yx yx yx", broker(), ("warns", {})),
        ("yx yx yx", broker("y"), ("", {})),
        ("x y x", broker(), ("warns", {UNTRIED: {2}})),
        ("x y yx", broker(), ("warns", {UNTRIED: {2}})),
        ("x y y", broker(), ("fails", {UNTRIED: {2, 3}})),
        ("yx yx y", broker(is_fallback=True), ("fails", {KEEPS: {1, 2}, UNTRIED: {3}})),
        ("yx x ya", broker(is_fallback=True), ("fails", {KEEPS: {1}, UNTRIED: {3}})),
        ("yx x x", broker("y"), ("", {})),
        ("yx x x", broker("y", first_ca="x"), ("", {})),
        ("yx x x", broker("y", first_ca="y"), ("fails", {UNTRIED: {2, 3}})),
    ],
)
def test_the_verdict_follows_from_the_cas_of_the_voters_and_the_one_that_a_broker_accepted(
    cas, handshake, expected
):
    assert verdict(map(voter, cas.split()), handshake) == expected


def test_a_ca_for_each_voter_raises_no_alarm_unless_it_is_new():
    voters, handshake = [voter("a"), voter("b"), voter("c")], broker("a", first_ca="a")

    assert verdict(voters, handshake, established={(2, "b"), (3, "c")}) == ("", {})
    assert verdict(voters, handshake, established={(2, "b"), (2, "c")}) == ("warns", {UNTRIED: {3}})


def test_a_brokers_two_connections_are_judged_apart():
    assert verdict([voter("yx"), voter("y"), voter("y")], broker("y"), broker("x")) == (
        "fails",
        {UNTRIED: {2, 3}},
    )


def test_a_former_certificate_stops_counting_when_it_is_near_its_expiry():
    voters = [voter("yx", former_dates=NEAR_EXPIRY), voter("yx"), voter("yx")]

    assert verdict(voters, broker()) == ("fails", {UNTRIED: {1}})
    assert verdict(voters, broker("y")) == ("", {})


def test_a_voter_rejects_a_broker_whose_ca_it_has_dropped():
    def with_third(third, handshake):
        return verdict([voter("y"), voter("y"), third], handshake)

    assert with_third(voter("y", "y"), broker("y", "x")) == ("fails", {REJECTS: {3}})
    assert with_third(voter("y", "y"), broker("y", "y")) == ("", {})
    assert with_third(voter("y", "y"), broker("y", None)) == ("", {})
    assert with_third(voter("y", "y", verifies=False), broker("y", "x")) == ("", {})
    assert with_third(voter("y", "yp"), broker("y", "x", digest="p")) == ("", {})


def test_a_rejecting_follower_is_no_successor_for_an_untried_one():
    problems = findings([voter("x"), voter("y"), voter("x", "xy")], broker("x", "a"))

    assert [problem.is_outage for problem in problems] == [True, True]


def test_a_brokers_certificate_warns_near_its_expiry_and_fails_after_it():
    voters = [voter("x")] * 3

    assert verdict(voters, broker(dates=NEAR_EXPIRY)) == ("warns", {})
    assert verdict(voters, broker(), broker(dates=EXPIRED)) == ("fails", {REJECTS: {1, 2, 3}})
    expired, expiring = findings(voters, broker(dates=EXPIRED), broker(id=8, dates=NEAR_EXPIRY))
    assert "broker 7 has expired" in expired.text
    assert "broker 8 expires soon" in expiring.text


def test_a_voter_with_an_expired_certificate_is_no_successor():
    voters = [voter("x"), voter("x", dates=EXPIRED), voter("x", dates=NEAR_EXPIRY)]

    assert verdict(voters, broker()) == ("fails", {REJECTS: {2}})


def test_followers_that_distrust_each_other_could_not_elect_a_leader():
    voters = [voter("y"), voter("y", "y"), voter("x")]

    assert verdict(voters, broker("y", "y")) == ("fails", {REJECTS: {2, 3}})
    assert verdict([*voters, voter("y"), voter("y")], broker("y", "y")) == ("fails", {})
    assert verdict([voter("x"), voter("y", "y"), voter("y")]) == ("fails", {})


def test_a_refused_connection_fails_and_a_pending_report_warns():
    voters = [voter("x")] * 3

    assert verdict(voters, unchecked_voters={2}) == ("warns", {UNCHECKED: {2}})
    assert verdict(voters, refusals={2: "no"}) == ("fails", {REJECTS: {2}})
    both = verdict(voters, unchecked_voters={2}, refusals={2: "no"})
    assert both == ("fails", {REJECTS: {2}, UNCHECKED: {2}})


@pytest.mark.parametrize(
    ("third", "matters"),
    [(voter("x"), False), (voter("y"), True), (voter("xy"), True), (voter("x", "x"), True)],
)
def test_a_broker_that_has_not_reached_a_new_leader_matters_only_if_certificates_differ(third, matters):
    expected = ("fails", {UNCHECKED: {1, 2, 3}}) if matters else ("", {})

    assert verdict([voter("x"), voter("x"), third], unconnected_brokers={7}) == expected


def test_a_failover_between_voters_with_a_ca_each_fails_no_check():
    voters, established = [voter("a"), voter("b"), voter("c")], {(1, "a"), (2, "b"), (3, "c")}

    assert verdict(voters, unconnected_brokers={7}, established=established) == ("", {})


@pytest.mark.parametrize("former_dates", [LASTING, NEAR_EXPIRY])
def test_a_single_voter_is_not_told_to_move_the_leadership(former_dates):
    (finding,) = findings([voter("yx", former_dates=former_dates)], broker())

    assert "restart these brokers" in finding.text
    assert "move-leader" not in finding.text


def test_the_findings_of_a_thousand_brokers_stay_short():
    handshakes = [
        broker(id=id, issuer="q", is_fallback=id % 2 == 0, dates=(EXPIRED, NEAR_EXPIRY)[id % 3 > 0])
        for id in range(1_000)
    ]

    problems = findings([voter("yx"), voter("y"), voter("yx", verifies=False)], *handshakes)

    assert "and 490 more first" in problems[0].text
    assert sum(len(problem.text) for problem in problems) < 2_500
    assert len(conditions_text(condition for problem in problems for condition in problem.conditions)) < 300


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        ([voter("x")], "x"),
        ([voter("yx")], "x"),
        ([voter("x"), voter("yx")], "x"),
        ([voter("x"), voter("y")], ""),
        ([voter("x"), voter("yx"), voter("x")], ""),
        ([voter("x"), CertificateReport(), voter("y")], ""),
        ([voter("x"), voter("y", tried="y"), voter("y")], "y"),
    ],
)
def test_a_ca_is_established_if_it_was_the_voters_first_or_has_served_all_brokers(history, expected):
    established = EstablishedCas()

    for report in history:
        established.update({1, 2}, {2: report})

    assert established.pairs() == {(2, ca) for ca in expected}


def test_the_ca_of_a_voter_that_joins_or_returns_is_new():
    established = EstablishedCas()
    established.update({1, 2}, {2: voter("x")})
    established.update({1}, {2: voter("x")})
    established.update({1, 2, 3}, {2: voter("x"), 3: voter("y")})

    assert established.pairs() == set()
