"""Decides whether a controller without a log creates a quorum, joins one, or keeps waiting (pure).

The controller works in rounds: `begin_round`, a query to each of `addresses`, and `end_round` with the answers to
those queries. Meanwhile it passes the queries of its peers to `on_query`.

An empty controller reports the directory id that it has reserved on its disk. When all listed voters are empty, the
one with the lowest id formats itself with all of them as initial voters. The others find their reserved ids in its
report, and do the same. So Raft itself needs a majority of the listed voters for the first write, and a wiped disk,
which reserves another id, is never taken for a voter.

An answer may be outdated when it arrives. Two rules deal with that:

- The creator needs the same directory ids in a second, confirming round. A directory never becomes empty again under
  the same id, so all voters were empty at the same moment, between the rounds.
- A controller that answers a confirming query discards its own current round. Otherwise a delayed answer from before
  that moment could make it join a quorum whose disks have all been lost since.

If the list is controller.quorum.voters, the peers may also form a static quorum. The controller then becomes a static
voter, which votes only after it has caught up with a leader (`safeguards.static_quorum`).
"""

import random
import uuid
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from quorate.metadata.ids import NodeId, is_quorum_of, random_uuid, uuid_to_text
from quorate.network.addresses import Address
from quorate.raft.bootstrap.remedies import (
    SAME_RELEASE,
    correct_and_restart,
    format_again,
    new_cluster_advice,
)
from quorate.raft.bootstrap.reports import (
    CLUSTER_ID_KEY,
    STATIC_VOTERS_KEY,
    VOTERS_KEY,
    ListedVoter,
    Report,
    State,
)
from quorate.raft.bootstrap.rules import majority_quorum, why_not_create
from quorate.raft.log.initial_voters import InitialVoter

Answers = Mapping[Address, Report | str]
"""The report from each address, or the reason why there is none. A missing address has not responded either."""
_SAME_ID: Final = "is another process with this controller's node.id"
_ASK_CREATOR: Final = "wait a moment, and if no quorum appears, read the log of that controller"
_REACH_ALL: Final = (
    "make each of these addresses respond, or remove a bootstrap server that does not exist from "
    "controller.quorum.bootstrap.servers, and restart this controller"
)


@attrs.frozen(kw_only=True)
class Query:
    """A request for a controller's bootstrap report."""

    node_id: int
    """The sender's id."""
    is_confirming: bool = False


@attrs.frozen
class Wait:
    """The decision to wait for another bootstrap round."""

    why: str
    remedy: str = ""
    """What lets a cluster start that has never run. It is empty if `why` has the advice, or if a quorum exists."""

    def __str__(self) -> str:
        return f"{self.why}. What to do: {new_cluster_advice(self.remedy)}" if self.remedy else self.why


class _Objection(NamedTuple):
    why: str
    remedy: str = ""


@attrs.frozen(kw_only=True)
class Format:
    """The decision to format the directory, with the reserved directory id, and start."""

    quorum_name: str
    initial_voters: tuple[InitialVoter, ...] = ()
    """The quorum's initial voters. If it is empty, the controller learns the voters from the leader's log."""
    creates_quorum: bool = False
    static_voters: tuple[NodeId, ...] = ()
    """The voters of the static quorum that the controller joins."""


ASK_AGAIN: Final = Wait("it is confirming that all listed voters are empty")
"""The decision to begin the next round without a pause."""


class Bootstrap:
    """The bootstrap state machine of one controller process. Only its reported directory id must survive a crash."""

    def __init__(
        self,
        own: Report,
        rng: random.Random,
        servers: Sequence[Address] = (),
        *,
        has_static_list: bool = False,
        default_id: str | None = None,
        is_formatted: bool = False,
    ) -> None:
        """`own` is EMPTY or a VETO. `servers` are further addresses at which a controller may be running.
        `has_static_list`: the listed voters are those of controller.quorum.voters.
        A new quorum gets the cluster id that `own` requires, or else `default_id`, or else a random one.
        `is_formatted`: `storage format` has stored the cluster id and the levels, so a restart does not change them.
        """
        self._has_static_list = has_static_list
        self._voters_key = STATIC_VOTERS_KEY if has_static_list else VOTERS_KEY
        self._default_id = default_id
        self._is_formatted = is_formatted
        self._own = own
        self._rng = rng
        self._listed = {voter.address: voter.id for voter in own.listed_voters}
        self.addresses = tuple(dict.fromkeys([*self._listed, *servers]))
        self._unconfirmed: tuple[InitialVoter, ...] = ()
        self._is_round_valid = False

    def on_query(self, query: Query) -> Report:
        if query.is_confirming and query.node_id != self._own.node_id:
            self._is_round_valid = False
        return self._own

    def begin_round(self) -> Query:
        self._is_round_valid = True
        return Query(node_id=self._own.node_id, is_confirming=bool(self._unconfirmed))

    def end_round(self, answers: Answers) -> Wait | Format:
        """Decides what to do, given the answers to queries sent since `begin_round`. No round follows a `Format`."""
        previous, self._unconfirmed = self._unconfirmed, ()
        if not self._is_round_valid:
            return ASK_AGAIN
        self._is_round_valid = False
        reports = {address: answer for address, answer in answers.items() if isinstance(answer, Report)}
        decision = (
            self._join(answers, reports)
            or self._join_static(reports)
            or self._create(answers, reports, previous)
        )
        if isinstance(decision, Format):
            self._own = attrs.evolve(self._own, state=State.VETO, reason="is formatting its directory")
        return decision

    def _join(self, answers: Answers, reports: Mapping[Address, Report]) -> Wait | Format | None:
        """Decides whether to join a peer's quorum. Returns None if no peer has one that this controller may join."""
        required = self._own.quorum_name
        members = [
            report
            for address, report in reports.items()
            if report.state is State.IN_QUORUM
            and self._is_expected(address, report)
            and (not required or is_quorum_of(report.quorum_name, required))
        ]
        names = sorted({report.quorum_name for report in members})
        if not names:
            return None
        by_node = {NodeId(report.node_id): report.quorum_name for report in members}
        name = names[0] if len(names) == 1 else majority_quorum(self._listed.values(), by_node)
        if name is None:
            return Wait(f"its peers belong to different quorums, {' and '.join(names)}: stop the wrong ones")
        for address, report in reports.items():
            if report in members and (report.quorum_name, report.node_id) == (name, self._own.node_id):
                return Wait(f"controller {report.node_id} of cluster {name} at {address} {_SAME_ID}")
        own_key = (self._own.node_id, self._own.directory_id)
        for report in members:
            keys = [(voter.id, voter.directory_id) for voter in report.initial_voters]
            if report.quorum_name == name and own_key in keys:
                return Format(quorum_name=name, initial_voters=report.initial_voters)
        why = self._why_not_at_listed_address(answers) if self._has_static_list else None
        return Wait(why) if why else Format(quorum_name=name)

    def _why_not_at_listed_address(self, answers: Answers) -> str | None:
        """Returns why this process may not be at its listed address, or None if it has responded there.

        It will advertise that address, and replace the voter that has it. A copy of its configuration on another host
        would thus remove an intact voter during that voter's restart.
        """
        for address, voter_id in self._listed.items():
            answer = answers.get(address, "no response")
            if voter_id != self._own.node_id:
                continue
            if isinstance(answer, str):
                return self._cannot_reach_itself(address, answer)
            if answer.directory_id != self._own.directory_id:
                why = f"the server there {answer.reason}" if answer.reason else "another process responds"
                return self._cannot_reach_itself(address, why)
        return None

    def _cannot_reach_itself(self, address: Address, why: str) -> str:
        return f"it cannot reach itself at {address} ({why}): check node.id and {self._voters_key}"

    def _join_static(self, reports: Mapping[Address, Report]) -> Format | None:
        """Decides whether to run as a static voter. A Kafka controller does not say what its quorum is, so the start
        of such a voter compares its list with the leader's.
        """
        name = self._own.quorum_name
        has_static_peer = any(
            report.state is State.KAFKA or (report.is_static_voter and report.quorum_name == name)
            for report in reports.values()
        )
        if self._has_static_list and has_static_peer:
            return Format(quorum_name=name, static_voters=tuple(self._listed.values()))
        return None

    def _create(
        self, answers: Answers, reports: Mapping[Address, Report], previous: tuple[InitialVoter, ...]
    ) -> Wait | Format:
        """Decides whether to create a quorum, which needs the same empty directories in two successive rounds."""
        node_id = NodeId(self._own.node_id)
        empty: dict[NodeId, uuid.UUID] = {node_id: self._own.directory_id}
        failures: dict[NodeId, str] = {}
        for address, voter_id in self._listed.items():
            answer = answers.get(address, "no response")
            if isinstance(answer, str):
                failures[voter_id] = answer
            elif answer.state is State.EMPTY:
                empty.setdefault(voter_id, answer.directory_id)
        objections = list(self._objections(reports))
        if objections and self._has_static_list:  # a voter that is down may be the one with the log
            objections += [
                _Objection(f"controller {voter}: {why.rstrip('.')}") for voter, why in failures.items()
            ]
        why = why_not_create(
            node_id,
            self._listed.values(),
            empty=empty,
            failures=failures,
            objections=[objection.why for objection in objections],
            noun="controller",
        )
        if why and objections:
            remedies = dict.fromkeys(objection.remedy for objection in objections if objection.remedy)
            return Wait(why, ". Also ".join(remedies))
        if why:
            start_all = (
                f"start every listed voter, or correct its address in {self._voters_key} on all controllers"
            )
            return Wait(why, _ASK_CREATOR if empty.keys() >= set(self._listed.values()) else start_all)
        if why := "; ".join(self._unresponsive_addresses(answers)):
            return Wait(why, _REACH_ALL)
        voters = tuple(voter.with_directory(empty[voter.id]) for voter in self._own.listed_voters)
        if voters != previous:
            self._unconfirmed = voters
            return ASK_AGAIN
        cluster_id = self._own.quorum_name or self._default_id or uuid_to_text(random_uuid(self._rng))
        return Format(quorum_name=cluster_id, initial_voters=voters, creates_quorum=True)

    def _unresponsive_addresses(self, answers: Answers) -> Iterator[str]:
        """Describes the unresponsive addresses that might have a log, once the other listed voters have responded.

        A bootstrap server may be a voter that was added later. If this controller's own address does not respond,
        it may belong to another host, whose configuration this one has copied.
        """
        for address in self.addresses:
            answer = answers.get(address, "no response")
            if isinstance(answer, Report):
                continue
            if address in self._listed:
                yield self._cannot_reach_itself(address, answer)
            else:
                yield f"the bootstrap server {address} might have a log ({answer})"

    def _is_expected(self, address: Address, report: Report) -> bool:
        return self._listed.get(address, report.node_id) == report.node_id

    def _objections(self, reports: Mapping[Address, Report]) -> Iterator[_Objection]:
        previous_why = None
        if self._own.state is not State.EMPTY:
            previous_why = self._own.reason
            yield _Objection(f"this controller {previous_why}")
        for address in self.addresses:
            report = reports.get(address)
            if report is not None and (objection := self._objection(address, report)):
                who = "the server" if report.node_id < 0 else f"controller {report.node_id}"
                is_repeated = report.state is State.VETO and objection.why == previous_why
                why = "waits for the same reason" if is_repeated else objection.why
                previous_why = objection.why
                yield _Objection(f"{who} at {address} {why}", objection.remedy)

    def _objection(self, address: Address, report: Report) -> _Objection | None:
        """Returns why this peer's report forbids creating a quorum, or None if it does not."""
        own = self._own
        if report.state is State.KAFKA:
            return _Objection(
                "is an Apache Kafka node (a static voter waits for a leader; otherwise see docs/mixed-quorum.md)"
            )
        if report.state is State.VETO and report != own:
            return _Objection(report.reason or "is not empty")  # the reason includes its remedy
        same_list = correct_and_restart(f"give them the same, correct {self._voters_key}")
        if not self._is_expected(address, report):
            return _Objection(
                f"is listed as controller {self._listed[address]} in {self._voters_key}", same_list
            )
        if report.state is State.IN_QUORUM:
            return _Objection(
                f"has a log of cluster {report.quorum_name}, but this controller requires {own.quorum_name}: "
                "to join that cluster, give this controller its id and an empty directory. Otherwise remove that "
                "address from this controller's configuration"
            )
        if report.node_id == own.node_id and report.directory_id != own.directory_id:
            return _Objection(_SAME_ID, self._correct("give each of them its own node.id"))
        if report.listed_voters != own.listed_voters:
            why = _difference(self._voters_key, _joined(report.listed_voters), _joined(own.listed_voters))
            return _Objection(why, same_list)
        if report.quorum_name != own.quorum_name and own.state is State.EMPTY:
            key = "--cluster-id" if self._has_static_list else CLUSTER_ID_KEY
            why = _difference(key, report.quorum_name, own.quorum_name)
            return _Objection(why, self._correct(f"choose one value of {key} for all of them"))
        if report.metadata_version not in (0, own.metadata_version) and own.state is State.EMPTY:
            why = level_difference(report.metadata_version, own.metadata_version)
            return _Objection(why, self._correct(SAME_RELEASE))
        return None

    def _correct(self, correction: str) -> str:
        """Returns the steps for a setting that a format stores in the directory."""
        return format_again(correction) if self._is_formatted else correct_and_restart(correction)


def level_difference(peer_level: int, own_level: int) -> str:
    return f"would start at metadata.version {peer_level}, but this controller at {own_level}"


def _joined(voters: Sequence[ListedVoter]) -> str:
    return ",".join(map(str, voters))


def _difference(key: str, peer_value: str, own_value: str) -> str:
    return f"has {key}={peer_value!r}, but this controller has {own_value!r}: make them equal"
