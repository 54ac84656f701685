"""Collects the state of a cluster's voters, brokers, partitions and moves. A part that fails is noted as unchecked.

It normally sends the requests of an admin client. Kafka controllers describe neither brokers nor topics, and Kafka 3.9
does not list fenced brokers. In these cases it reads the metadata log from the leader.
"""

import contextlib
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

import attrs

from quorate.admin.client import min_isr
from quorate.admin.client.adding_replicas import AddingReplicas
from quorate.admin.client.brokers import BrokerList, read_brokers
from quorate.admin.client.impact import denied_topic_warnings, hidden_topic_warnings
from quorate.admin.client.node_state import (
    Registration,
    listed_registrations,
    logged_registrations,
    probe_brokers,
    serving_addresses,
)
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.quorum_view import InZooKeeperMode, quorum_view
from quorate.admin.client.replication import (
    Replication,
    has_successors,
    read_metadata_lags,
    watch_replication,
)
from quorate.admin.client.running_brokers import with_broker_findings
from quorate.admin.client.session import Session
from quorate.admin.client.topic_health import Condition, Degraded, TopicHealth, TopicScan
from quorate.admin.text.partition_files import TopicPartition
from quorate.cli.commands.cluster.causes import Cause, Diagnosis
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.errors import RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.network.cluster_client import ClusterView, NeedsBroker
from quorate.procedures.replicas.disks import read_disks
from quorate.procedures.replicas.requests import read_reassignments
from quorate.procedures.replicas.wait_reading import logged_moves, read_moves, read_waits
from quorate.procedures.replicas.waits import Moving, Wait, on_offline_disks

if TYPE_CHECKING:
    from quorate.metadata.image.image import MetadataImage

_SHOWN_MOVES: Final = 3
_METADATA_CHECKS: Final = ("brokers", "partitions", "moves")
_AT_CONTROLLERS: Final = ", which this controller requires; name a broker with --bootstrap"
_OMITS_FENCED: Final = (
    "this Kafka release does not list fenced brokers; name a controller with --bootstrap, "
    "as a principal with CLUSTER_ACTION"
)


@attrs.define
class PartitionTotals:
    """The sums over all topics. Its size does not depend on their number."""

    topics: int = 0
    partitions: int = 0
    counts: Counter[Condition] = attrs.Factory(Counter)
    lacks_min_isr: bool = False

    def add(self, topic: TopicHealth) -> None:
        self.topics += 1
        self.partitions += topic.partitions
        self.lacks_min_isr |= topic.lacks_min_isr
        if topic.counts:
            self.counts.update(topic.counts)


@attrs.define
class Survey:
    """What is known of a cluster. A part is None if it could not be read."""

    cluster_id: str | None = None
    quorum: QuorumView | None = None
    zookeeper_mode: ClusterView | None = None
    """A broker's description of the cluster, if it has no quorum."""
    diagnosis: Diagnosis | None = None
    totals: PartitionTotals | None = None
    moves: int | None = None
    unchecked: dict[str, str] = attrs.Factory(dict)
    """The checks that are missing or incomplete, with the reasons."""
    waits: dict[TopicPartition, Wait] = attrs.Factory(dict)
    """What the first moves wait for."""
    replication: Replication | None = None
    """It is watched only if running brokers are out of sync."""
    may_replace_leader: bool = False
    """Whether stopping the one leader that its followers cannot reach would restore writes by clean elections."""
    lost_users: set[tuple[int, str]] = attrs.Factory(set)
    """Each broker that lacks a SCRAM user, with that user."""
    warnings: list[str] = attrs.Factory(list)
    """The warnings besides the quorum's."""
    logged: MetadataImage | None = None
    """The metadata, if the log was read."""
    is_from_log: bool = False
    has_topic_apis: bool = True
    """Whether `quorate topics` works with the same addresses."""

    @property
    def is_complete(self) -> bool:
        return not self.unchecked and not (self.diagnosis and self.diagnosis.unreachable)

    @property
    def lacks_controller(self) -> bool:
        if self.zookeeper_mode:
            return self.zookeeper_mode.controller is None
        return self.quorum is not None and self.quorum.leader_id is None

    @contextlib.contextmanager
    def checking(self, *checks: str, needs: str) -> Iterator[None]:
        """Notes these checks as unchecked if the block fails. `needs` names the permission for them."""
        try:
            yield
        except ExplainedError as error:
            self.unchecked |= dict.fromkeys(checks, _reason(error, needs))


def _reason(error: ExplainedError, permission: str) -> str:
    if "AUTHORIZATION_FAILED" in error.text():
        return f"this principal lacks {permission}"
    return " ".join(f"{error.what} {error.why or ''}".split())


async def survey_cluster(session: Session) -> Survey:
    """Queries the cluster. Without an active controller, the result has only the quorum."""
    survey = Survey()
    try:
        survey.quorum = await with_broker_findings(session, await quorum_view(session))
    except InZooKeeperMode:
        survey.zookeeper_mode = await session.client.describe(session.timeout_ms)
    except (RequestRejected, Refused) as error:
        survey.unchecked["voters"] = _reason(error, "DESCRIBE on the cluster")
    survey.cluster_id = survey.quorum.cluster_id if survey.quorum else await session.cluster_id()
    if survey.quorum and survey.quorum.is_ensemble:
        raise Refused(
            "These servers are a ZooKeeper ensemble, which has no brokers or partitions.",
            remedy="run `quorate quorum status`",
        )
    if survey.lacks_controller:
        why = "without an active controller, the metadata does not show failures"
        survey.unchecked |= dict.fromkeys(_METADATA_CHECKS, why)
        return survey
    with survey.checking(*_METADATA_CHECKS, needs=f"ALTER{_AT_CONTROLLERS}"):
        await _read_metadata(session, survey)
        await _explain_running_brokers(session, survey)
    if survey.totals and survey.totals.lacks_min_isr:
        survey.unchecked.setdefault("partitions", min_isr.UNKNOWN_MIN_ISR)
    return survey


async def _explain_running_brokers(session: Session, survey: Survey) -> None:
    """Watches the running brokers that are out of sync. Then it reads the ISRs again, since some may have rejoined."""
    if not survey.diagnosis or not (damage := survey.diagnosis.damage.get(Cause.UNDECIDED)):
        return
    survey.replication = await watch_replication(
        session,
        survey.quorum,
        serving_addresses(survey.diagnosis.probes),
        followers=damage.brokers,
        leaders=damage.peers,
        topics=survey.diagnosis.sample,
    )
    await _read_metadata(session, survey)
    # The stop could make things worse with any other damage, with a hidden topic, or if the broker is also a voter.
    if survey.is_complete and survey.diagnosis.damage.keys() == {Cause.CUT_OFF}:
        damage = survey.diagnosis.damage[Cause.CUT_OFF]
        is_voter = survey.quorum and any(voter.id in damage.brokers for voter in survey.quorum.voters)
        if len(damage.brokers) == 1 and damage.counts[Condition.UNDER_MIN_ISR] and not is_voter:
            serving = serving_addresses(survey.diagnosis.probes).keys()
            survey.may_replace_leader = await has_successors(session, min(damage.brokers), serving)


async def _read_metadata(session: Session, survey: Survey) -> None:
    try:
        brokers = await read_brokers(session)
    except NeedsBroker:
        survey.has_topic_apis = False
        with survey.checking(*_METADATA_CHECKS, needs=f"CLUSTER_ACTION{_AT_CONTROLLERS}"):
            await _read_log(session, survey, {})
        return
    if not brokers.has_fenced and not survey.zookeeper_mode:  # ZooKeeper mode has no fencing
        if survey.quorum and any(voter.leads and voter.kind for voter in survey.quorum.voters):
            with contextlib.suppress(ExplainedError):  # the leader is reachable, but may deny the fetch
                await _read_log(session, survey, listed_registrations(brokers))
                return
        survey.unchecked["brokers"] = _OMITS_FENCED
    await _read_as_client(session, survey, brokers)


async def _diagnose_brokers(
    session: Session, survey: Survey, brokers: Mapping[int, Registration]
) -> Diagnosis:
    probes = await probe_brokers(session, brokers, brokers)
    may_describe = "voters" not in survey.unchecked  # DescribeLogDirs needs the same permission
    disks = await read_disks(session, serving_addresses(probes) if may_describe else {}, with_replicas=False)
    failed = {id: log_dirs.failed for id, log_dirs in disks.items() if log_dirs.contents or log_dirs.failed}
    lags = await read_metadata_lags(session, survey.quorum)
    survey.diagnosis = Diagnosis(probes, failed, lags, survey.replication)
    return survey.diagnosis


async def _explain_moves(
    session: Session, diagnosis: Diagnosis, moves: Iterable[tuple[TopicPartition, Moving]]
) -> dict[TopicPartition, Wait]:
    shown: dict[TopicPartition, Moving] = {}
    for key, move in moves:
        diagnosis.add_move(key[0], move)
        if len(shown) < _SHOWN_MOVES:
            shown[key] = move
    return await read_waits(session, shown, diagnosis.probes)


async def _read_as_client(session: Session, survey: Survey, brokers: BrokerList) -> None:
    diagnosis = await _diagnose_brokers(session, survey, listed_registrations(brokers))
    totals = PartitionTotals()
    adding: AddingReplicas = {}

    def add(topic: TopicHealth) -> None:
        totals.add(topic)
        diagnosis.add_topic(topic)

    with survey.checking("moves", needs="DESCRIBE on the cluster"):
        ongoing = await read_reassignments(session)
        adding = {key: move.adding_replicas for key, move in ongoing.items()}
        survey.moves = len(ongoing)
        survey.waits = await _explain_moves(session, diagnosis, (await read_moves(session, ongoing)).items())
    with survey.checking("partitions", needs="DESCRIBE on the topics"):
        await TopicScan(session, brokers, adding).run(add)
        survey.totals = totals
        for warning in await hidden_topic_warnings(session) or await denied_topic_warnings(session):
            survey.unchecked["partitions"] = warning


async def _read_log(session: Session, survey: Survey, listed: Mapping[int, Registration]) -> None:
    """Reads the metadata log. The `listed` brokers are probed at the client's listener, and the others at any."""
    # These imports are slow, and most clusters do not need them.
    from quorate.admin.client.live_image import committed_image
    from quorate.metadata.image.patterns import Trait

    image = survey.logged = await committed_image(session)
    totals = PartitionTotals()
    brokers = logged_registrations(image)
    for id in brokers.keys() & listed.keys():
        brokers[id] = attrs.evolve(brokers[id], addresses=listed[id].addresses)
    diagnosis = await _diagnose_brokers(session, survey, brokers)
    defaults = None
    for topic in image.topics:
        health = TopicHealth(name=topic.name, id=topic.id, partitions=topic.partition_count)
        degraded = {
            index
            for index, pattern in zip(topic.indexes(), topic.patterns(), strict=True)
            if len(pattern.isr) < pattern.size
        }.union(topic.indexes_with(Trait.LEADERLESS))
        for part in filter(None, map(topic.partition, degraded)):
            defaults = defaults or min_isr.BrokerDefaults(
                await min_isr.ask_brokers(session, serving_addresses(diagnosis.probes)), at_controller=True
            )
            required = defaults.effective(logged_setting(image, topic.name), part.leader)
            health.add(
                Degraded(
                    part.leader >= 0,
                    part.replicas,
                    part.isr,
                    part.adding_replicas,
                    required,
                    part.leader,
                    on_offline_disks(image, part),
                )
            )
        totals.add(health)
        diagnosis.add_topic(health)
    survey.is_from_log = True
    survey.waits = await _explain_moves(session, diagnosis, logged_moves(image))
    survey.moves = image.topics.table.count(Trait.REASSIGNING)
    survey.totals = totals


def logged_setting(image: MetadataImage, topic: str) -> min_isr.Setting:
    for source, configs in (
        (ConfigSource.TOPIC, image.configs.of(ResourceType.TOPIC, topic)),
        (ConfigSource.DYNAMIC_DEFAULT_BROKER, image.configs.of(ResourceType.BROKER, "")),
    ):
        if min_isr.MIN_ISR in configs:
            return min_isr.Setting(parse_min_isr(configs[min_isr.MIN_ISR]), source)
    return min_isr.Setting(1, ConfigSource.DEFAULT)
