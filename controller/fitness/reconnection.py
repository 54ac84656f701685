"""Decides whether the brokers could connect again, to the leader and to each voter that may succeed it (pure).

Brokers connect only to the leader, and a connection outlives the certificates with which it began. But its handshake
has shown a CA that the broker trusts, and the broker's own certificate. Both are compared with each voter's stores.

The findings are only reported. Elections and handovers ignore them, and no connection is closed because of them.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

import attrs

from quorate.controller.findings import HealthProblem
from quorate.controller.wording import listed, one_line
from quorate.network.certificate_reports import CertificateReport, Handshake, ListenerReport
from quorate.server.conditions import Condition, ConditionKind
lazy from quorate.network.security.certificates import time_text


class BrokerHandshake(NamedTuple):
    """The TLS handshake of a broker's latest connection for heartbeats, or of that for fetches."""

    broker_id: int
    listener: str
    handshake: Handshake
    first_ca: str | None = None
    """The CA that the broker accepted when it started, if this leader has seen it start."""


@attrs.frozen(kw_only=True)
class Evidence:
    """What the leader knows of the certificates of its unfenced brokers and of the voters."""

    leader_id: int
    voters: Set[int]
    reports: Mapping[int, CertificateReport]
    """The reports that are up to date, also the leader's own."""
    voter_listener: str
    """The listener on which the voters connect to each other."""
    handshakes: Sequence[BrokerHandshake] = ()
    established: Set[tuple[int, str]] = frozenset()
    """Each voter with a CA that counts as trusted without a handshake, because it is not new for that voter."""
    refusals: Mapping[int, str] = frozendict()
    """Why the leader's last connection to a voter has failed in its handshake."""
    unchecked_voters: Set[int] = frozenset()
    """The voters whose certificates have changed since their last report."""
    unconnected_brokers: Set[int] = frozenset()
    """The brokers that have not reached this leader yet."""


def findings(evidence: Evidence, now_s: float) -> Iterator[HealthProblem]:
    """Yields the findings, those that make `cluster health` fail first."""
    comparison = _Comparison(evidence, now_s)
    certain = [
        *_needed_former_certificates(evidence, comparison),
        *_rejected_brokers(comparison.rejected),
        *_expired_brokers(evidence, now_s),
        *_expired_voters(evidence, now_s),
        *_distrusted_voters(evidence),
        *_refusals(evidence),
    ]
    yield from certain
    yield from _untried_cas(evidence, comparison, certain)
    yield from _unconnected_brokers(evidence)
    yield from _unfinished_change(evidence, comparison.protected)
    yield from _expiring_brokers(evidence, now_s)
    yield from _unchecked_voters(evidence.unchecked_voters - evidence.refusals.keys())


def without_report(voter_id: int, *, is_kafka: bool) -> HealthProblem:
    """Says that a voter gives no evidence. It only warns, so that trials beside Kafka and upgrades can go on."""
    why = "runs Kafka, and does not report" if is_kafka else "does not report"
    return HealthProblem(
        ("no certificate report", voter_id),
        f"Controller {voter_id} {why} its certificates, so it is unknown whether brokers could open new connections "
        f"to it.{'' if is_kafka else ' Releases before 0.11.0 do not report them.'}",
        is_logged=False,
        conditions=_conditions(ConditionKind.NO_CERTIFICATE_REPORT, [voter_id]),
    )


# ---- brokers' connections to each voter


class _Profile(NamedTuple):
    """What the connections of many brokers have in common, so that they are judged together."""

    listener: str
    accepted_ca: str
    first_ca: str | None
    is_fallback: bool
    issuers: frozenset[str] | None


class _Comparison:
    """Has, for each voter, the brokers that might not connect to it with its current certificate."""

    def __init__(self, evidence: Evidence, now_s: float) -> None:
        self._evidence = evidence
        self._now_s = now_s
        self.rejected = defaultdict[int, set[int]](set)
        """The voter does not trust their certificates."""
        self.untried = defaultdict[int, set[int]](set)
        """They are not known to trust any certificate of the voter."""
        self.protected = defaultdict[int, set[int]](set)
        """They are known to trust only a former certificate of the voter."""
        self.falling_back = defaultdict[tuple[str, str], set[int]](set)
        """The brokers that got a former certificate from the leader, by listener and CA."""
        groups = defaultdict[_Profile, list[BrokerHandshake]](list)
        for broker in evidence.handshakes:
            ca, is_fallback, client = broker.handshake
            issuers = None if client is None else client.issuers
            groups[_Profile(broker.listener, ca, broker.first_ca, is_fallback, issuers)].append(broker)
        for profile, brokers in groups.items():
            ids = {broker.broker_id for broker in brokers}
            if profile.is_fallback:
                self.falling_back[profile.listener, profile.accepted_ca] |= ids
            for voter_id, listener in _listeners(evidence, profile.listener).items():
                rejected = _rejected_by(listener, profile, brokers)
                self.rejected[voter_id] |= rejected
                self._compare_cas(voter_id, listener, profile, ids - rejected)

    def _compare_cas(self, voter_id: int, listener: ListenerReport, profile: _Profile, ids: Set[int]) -> None:
        if self._is_trusted(voter_id, listener.current.ca, profile):
            return
        # A former certificate stops counting before it expires, so that health fails while a trial is still safe.
        lasting = (former for former in listener.former if self._now_s < former.near_expiry_s)
        if not any(self._is_trusted(voter_id, former.ca, profile) for former in lasting):
            self.untried[voter_id] |= ids
        elif not profile.is_fallback:
            self.protected[voter_id] |= ids

    def _is_trusted(self, voter_id: int, ca: str, profile: _Profile) -> bool:
        if ca in (profile.accepted_ca, profile.first_ca):
            return True
        if profile.is_fallback:
            return False
        # A broker that has started after the leader's change of CA may have a truststore without the former one.
        leader = self._evidence.reports[self._evidence.leader_id].listeners[profile.listener]
        if profile.first_ca is not None and any(former.ca == ca for former in leader.former):
            return False
        return (voter_id, ca) in self._evidence.established


def _listeners(evidence: Evidence, name: str) -> dict[int, ListenerReport]:
    return {id: report.listeners[name] for id, report in evidence.reports.items() if name in report.listeners}


def _rejected_by(listener: ListenerReport, profile: _Profile, brokers: Iterable[BrokerHandshake]) -> set[int]:
    trusted = listener.trusted
    if not listener.verifies_clients or trusted is None or not trusted.isdisjoint(profile.issuers or ()):
        return set()
    clients = ((broker.broker_id, broker.handshake.client) for broker in brokers)
    return {id for id, client in clients if client is not None and client.digest not in trusted}


def _needed_former_certificates(evidence: Evidence, comparison: _Comparison) -> Iterator[HealthProblem]:
    if not comparison.falling_back:
        return
    brokers = {id for ids in comparison.falling_back.values() for id in ids}
    holders = {
        id
        for name, ca in comparison.falling_back
        for id, listener in _listeners(evidence, name).items()
        if any(former.ca == ca for former in listener.former)
    }
    yield HealthProblem(
        "former certificate",
        f"Controller {evidence.leader_id} serves {_named('broker', brokers)} with its former certificate, because the "
        "new one was rejected from the same address. A controller loses its former certificate when it restarts. Add "
        f"the new CA to the brokers' truststores, and restart {_named('broker', brokers)} first, before any "
        "controller.",
        is_outage=True,
        conditions=_conditions(ConditionKind.KEEPS_NEEDED_CERTIFICATE, holders),
    )


def _rejected_brokers(brokers_by_voter: Mapping[int, Set[int]]) -> Iterator[HealthProblem]:
    voters, brokers = _involved(brokers_by_voter)
    if voters:
        yield HealthProblem(
            "rejected brokers",
            f"The truststore of {_named('controller', voters)} lacks the CA of {_named('broker', brokers)}, whose new "
            "connections would be rejected there. Restart each such broker with a certificate from a trusted CA, or "
            "put its CA back into the truststore.",
            is_outage=True,
            conditions=_conditions(ConditionKind.REJECTS_BROKERS, voters),
        )


def _untried_cas(
    evidence: Evidence, comparison: _Comparison, certain: Iterable[HealthProblem]
) -> Iterator[HealthProblem]:
    """Fails only if no successor is left, because a leader that the brokers do not reach hands over to another."""
    voters, brokers = _involved(comparison.untried)
    if not voters:
        return
    conditions = [condition for finding in certain for condition in finding.conditions]
    rejecting = {id for kind, id in conditions if kind is ConditionKind.REJECTS_BROKERS}
    has_successor = bool(evidence.voters - {evidence.leader_id} - voters - rejecting)
    is_outage = evidence.leader_id in voters or not has_successor
    yield HealthProblem(
        ("untried CA", is_outage),
        f"It is unknown whether the CA of {_named('controller', voters)} is trusted by {_named('broker', brokers)}, "
        "which may be fenced after a failover. A Kafka broker reads its truststore only when it starts. To try the CA "
        f"while this leader runs, {_trial(evidence, min(voters - {evidence.leader_id}, default='ID'))}.",
        is_outage=is_outage,
        conditions=_conditions(ConditionKind.UNTRIED, voters),
    )


def _trial(evidence: Evidence, target: int | str) -> str:
    """Says how to make the brokers connect again. A single voter cannot move the leadership."""
    if len(evidence.voters) == 1:
        return "restart these brokers one at a time"
    return f"use `quorate quorum move-leader {target} --wait`"


def _unfinished_change(
    evidence: Evidence, brokers_by_voter: Mapping[int, Set[int]]
) -> Iterator[HealthProblem]:
    voters, brokers = _involved(brokers_by_voter)
    if voters:
        yield HealthProblem(
            "unfinished change of CA",
            f"The new CA of {_named('controller', voters)} has not been tried by {_named('broker', brokers)} yet. A "
            "controller can present its former certificate until it restarts. To try the new CA safely, "
            f"{_trial(evidence, 'ID')}, and then run `quorate cluster health`.",
        )


def _unconnected_brokers(evidence: Evidence) -> Iterator[HealthProblem]:
    """Reports the brokers that a new leader cannot judge yet, if the voters' certificates could make a difference."""
    if not evidence.unconnected_brokers or not _is_changing(evidence):
        return
    yield HealthProblem(
        "unconnected brokers",
        f"Controller {evidence.leader_id} has had no connection from {_named('broker', evidence.unconnected_brokers)} "
        "since its election, so it cannot tell yet which of the voters' different certificates would be accepted.",
        is_outage=True,
        is_logged=False,
        conditions=_conditions(ConditionKind.CERTIFICATES_UNCHECKED, evidence.voters),
    )


def _is_changing(evidence: Evidence) -> bool:
    """Whether a voter has a former certificate, another truststore than the others, or another CA that is new."""
    for name in evidence.reports[evidence.leader_id].listeners:
        listeners = _listeners(evidence, name)
        cas = {(id, listener.current.ca) for id, listener in listeners.items()}
        if (
            any(listener.former for listener in listeners.values())
            or len({listener.trusted for listener in listeners.values()}) > 1
            or (len({ca for _, ca in cas}) > 1 and not cas <= evidence.established)
        ):
            return True
    return False


# ---- expiry


def _expired_brokers(evidence: Evidence, now_s: float) -> Iterator[HealthProblem]:
    expired = {id: until_s for id, until_s in _near_expiry(evidence, now_s).items() if until_s < now_s}
    if expired:
        yield HealthProblem(
            "expired brokers",
            f"The certificate of {_named('broker', expired)} has expired ({time_text(min(expired.values()))}), so no "
            "controller would accept a new connection. Renew it, and restart the broker.",
            is_outage=True,
            conditions=_conditions(ConditionKind.REJECTS_BROKERS, evidence.voters),
        )


def _expiring_brokers(evidence: Evidence, now_s: float) -> Iterator[HealthProblem]:
    expiring = {id: until_s for id, until_s in _near_expiry(evidence, now_s).items() if until_s >= now_s}
    if expiring:
        yield HealthProblem(
            "expiring brokers",
            f"The certificate of {_named('broker', expiring)} expires soon ({time_text(min(expiring.values()))}). "
            "Renew it, and restart the broker, because a Kafka broker does not reload it.",
        )


def _near_expiry(evidence: Evidence, now_s: float) -> dict[int, float]:
    """Returns the brokers with a certificate that is near its expiry or past it, and when that expires."""
    expiry: dict[int, float] = {}
    for broker in evidence.handshakes:
        client = broker.handshake.client
        if client is not None and now_s >= client.near_expiry_s:
            expiry[broker.broker_id] = min(client.expires_s, expiry.get(broker.broker_id, client.expires_s))
    return expiry


def _expired_voters(evidence: Evidence, now_s: float) -> Iterator[HealthProblem]:
    used = {evidence.voter_listener, *(broker.listener for broker in evidence.handshakes)}
    voters = {
        id
        for name in used
        for id, listener in _listeners(evidence, name).items()
        if listener.current.expires_s < now_s
    }
    if voters:
        yield HealthProblem(
            "expired voters",
            f"The certificate of {_named('controller', voters)} has expired, so brokers would reject it on a new "
            "connection. Renew it. The controller's log says why if it has refused a renewal.",
            is_outage=True,
            conditions=_conditions(ConditionKind.REJECTS_BROKERS, voters),
        )


# ---- voters' connections to each other


def _distrusted_voters(evidence: Evidence) -> Iterator[HealthProblem]:
    """Reports voters that could not connect to each other. Followers do that only in an election."""
    listeners = _listeners(evidence, evidence.voter_listener)
    distrusted = {
        id: {peer_id for peer_id, peer in listeners.items() if peer_id != id and _distrusts(listener, peer)}
        for id, listener in listeners.items()
    }
    followers, majority = evidence.voters - {evidence.leader_id}, len(evidence.voters) // 2 + 1
    cut_off = {
        id: peers | {other for other in distrusted if id in distrusted[other]}
        for id, peers in distrusted.items()
    }
    unelectable = {id for id, peers in cut_off.items() if peers and len(followers - peers) < majority}
    distrusting, peers = _involved(distrusted)
    if distrusting:
        yield HealthProblem(
            "distrusted voters",
            f"The truststore of {_named('controller', distrusting)} lacks the CA of {_named('controller', peers)}, so "
            "these voters could not connect to each other after a restart or in an election. Add that CA to the "
            "truststore, or replace the certificate.",
            is_outage=True,
            conditions=_conditions(ConditionKind.REJECTS_BROKERS, unelectable & followers),
        )


def _distrusts(listener: ListenerReport, peer: ListenerReport) -> bool:
    return listener.trusted is not None and bool(peer.anchors) and listener.trusted.isdisjoint(peer.anchors)


def _refusals(evidence: Evidence) -> Iterator[HealthProblem]:
    for id, why in sorted(evidence.refusals.items()):
        # Its files may have been refused or may not fit, which the leader cannot learn without a connection.
        unchecked = _conditions(ConditionKind.CERTIFICATES_UNCHECKED, evidence.unchecked_voters & {id})
        yield HealthProblem(
            ("refused connection", id),
            f"Controller {evidence.leader_id} cannot open a new connection to controller {id}, so brokers may not be "
            f"able to either. Compare the certificates and credentials of both: {one_line(why).rstrip('.')}.",
            is_outage=True,
            conditions=(*_conditions(ConditionKind.REJECTS_BROKERS, [id]), *unchecked),
        )


def _unchecked_voters(voters: Set[int]) -> Iterator[HealthProblem]:
    if voters:
        yield HealthProblem(
            "unchecked voters",
            f"The leader has not received the current certificates of {_named('controller', voters)} yet.",
            is_logged=False,
            conditions=_conditions(ConditionKind.CERTIFICATES_UNCHECKED, voters),
        )


# ---- wording


def _involved(nodes_by_voter: Mapping[int, Set[int]]) -> tuple[set[int], set[int]]:
    """Returns the voters that have any node in this mapping, and all of those nodes."""
    voters = {id for id, nodes in nodes_by_voter.items() if nodes}
    return voters, {id for nodes in nodes_by_voter.values() for id in nodes}


def _conditions(kind: ConditionKind, voters: Iterable[int]) -> tuple[Condition, ...]:
    return tuple(Condition(kind, id) for id in sorted(voters))


def _named(role: str, ids: Collection[int]) -> str:
    return f"{role}{'' if len(ids) == 1 else 's'} {listed(sorted(ids))}"
