"""Reads a running cluster: its voters, brokers, partitions and effective configs, and what it could not see.

It sends an admin client's requests to brokers or to a Quorate controller. A Kafka controller describes neither brokers
nor topics, so there it reads the metadata log instead. Every source gives the same values (`cluster_values`).

A read either raises, or returns all that was asked for, or returns a part and adds to `gaps`. A command that gives a
verdict on the cluster must look at these; `read_topics` and `read_partitions` warn of them.
"""

import contextlib
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import attrs

from quorate.admin.client.authorized_operations import is_allowed_on_cluster, may_describe_configs
from quorate.admin.client.brokers import BrokerList, read_brokers
from quorate.admin.client.cluster_values import Fact, Gap, Partition, Selection, Source, Topic, partitions_of
from quorate.admin.client.hidden_topics import HiddenTopicSearch, Send
from quorate.admin.client.min_isr import BrokerDefaults, MinIsr, ask_brokers, read_topic_settings
from quorate.admin.client.partitions import ALL_TOPICS, NO_TOPICS, topic_of, topics_request
from quorate.admin.client.reassignments import Ongoing, read_reassignments, try_read_reassignments, with_move
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.client.topic_pages import TopicPages
from quorate.cluster.broker_listeners import logged_addresses
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.acls.permissions import Operation
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.network.addresses import Address
from quorate.network.cluster_client import NeedsBroker
lazy from quorate.admin.client.cut_off_brokers import diagnosed_view
lazy from quorate.admin.client.logged_cluster import LoggedCluster
lazy from quorate.admin.client.logged_values import (
    at_same_listener,
    logged_brokers,
    logged_min_isr,
    logged_moves,
    logged_pages,
    logged_topics,
)
lazy from quorate.admin.client.node_state import listed_registrations, probe_brokers
lazy from quorate.metadata.records.features import ELR_VERSION

if TYPE_CHECKING:  # these imports are slow, and most commands do not need them
    from quorate.admin.client.node_state import BrokerProbe
    from quorate.admin.client.quorum_health import QuorumView
    from quorate.metadata.image.image import MetadataImage

_OMITS_FENCED: Final = Gap(
    Fact.BROKERS,
    "this Kafka release does not list fenced brokers, and the controllers' log could not be read; "
    "give --controller-command-config a principal with CLUSTER_ACTION",
)
_UNKNOWN_MOVES: Final = Gap(
    Fact.MOVES,
    "the reassignments could not be listed, so a replica that is being added counts as out of sync",
)


class NoSource(Refused):
    """Only Kafka controllers were named, and their metadata log cannot be read."""


@attrs.define
class _Seen:
    """What a reader has read since it was last refreshed."""

    gaps: list[Gap] = attrs.Factory(list)
    quorum: QuorumView | None = None
    brokers: BrokerList | None = None
    probes: dict[int, BrokerProbe] | None = None
    ongoing: Ongoing | None = None
    defaults: BrokerDefaults | None = None
    has_elr: bool | None = None


class ClusterReader:
    """Reads one cluster. It keeps the voters, brokers, moves and defaults until `refresh`."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.has_topic_apis = True
        """False if `source` has found that the servers are Kafka controllers."""
        self._source: Source | None = None
        self._log: LoggedCluster | None = None
        self._is_restricted: bool | None = None
        self._seen = _Seen()

    @property
    def gaps(self) -> Sequence[Gap]:
        return self._seen.gaps

    def refresh(self) -> None:
        self._seen = _Seen()
        self.expire_log()

    def expire_log(self) -> None:
        """Makes the next read of the log catch up with the leader."""
        if self._log:
            self._log.expire()

    async def source(self) -> Source:
        """Returns where the metadata comes from. The first call chooses that."""
        if self._source is None:
            client, timeout_ms = self.session.client, self.session.timeout_ms
            try:
                await client.call_any(NO_TOPICS, timeout_ms)
            except NeedsBroker:
                self._source, self.has_topic_apis = Source.LOG, False
            else:  # the client asks the same node again
                is_controller = (await client.call_any(API_VERSIONS, timeout_ms)).replica_id >= 0
                self._source = Source.CONTROLLER if is_controller else Source.BROKERS
        return self._source

    # ---- nodes

    async def quorum(self) -> QuorumView:
        """Returns the voters and observers. Raises as `quorum_view`."""
        if self._seen.quorum is None:
            self._seen.quorum = await diagnosed_view(self.session)
        return self._seen.quorum

    async def brokers(self) -> BrokerList:
        """Returns the registered brokers. The list says which kinds of broker it may lack."""
        if self._seen.brokers is None and await self._reads_log():
            self._seen.brokers = await self._logged_brokers()
        if self._seen.brokers is None:
            self._seen.brokers = await read_brokers(self.session)
        return self._seen.brokers

    async def with_fenced_brokers(self, quorum: QuorumView | None) -> BrokerList:
        """Like `brokers`, but changes to the log if the brokers omit the fenced ones, as Kafka 3.9 does."""
        listed = await self.brokers()
        if listed.has_fenced:
            return listed
        if quorum and any(voter.leads and voter.kind for voter in quorum.voters):
            with contextlib.suppress(ExplainedError):  # the leader is reachable, but may deny the fetch
                self._seen.brokers, self._source = await self._logged_brokers(), Source.LOG
                return self._seen.brokers
        self._note(_OMITS_FENCED)
        return listed

    async def probe(self, ids: Collection[int] | None = None) -> Mapping[int, BrokerProbe]:
        """Finds out which of these brokers run, or which of all. Call it before you read their ISRs.

        A restarted broker responds only after its previous process has left the ISRs. So the other order could count
        the replicas of a dead process.
        """
        registrations = listed_registrations(await self.brokers())
        probes = await probe_brokers(self.session, registrations, registrations if ids is None else ids)
        if ids is None:
            self._seen.probes = probes
        self.expire_log()
        return probes

    async def unfenced_addresses(self) -> dict[int, Address]:
        """Returns where to send requests to the unfenced brokers. They need not respond."""
        try:
            brokers = await self.brokers()
        except NoSource:
            raise
        except RequestRejected, Refused:  # a controller requires ALTER, and a broker Kafka 3.7
            metadata = await self.session.read(NO_TOPICS)
            controller = metadata.controller_id if await self.source() is Source.CONTROLLER else None
            listed = (node for node in metadata.brokers if node.node_id != controller)
            return {node.node_id: Address(node.host, node.port) for node in listed}
        if not brokers.listeners:
            return brokers.running
        probes = self._seen.probes or await self.probe()
        return {id: probes[id].address or address for id, address in brokers.running.items()}

    # ---- partitions

    async def topics(
        self, names: Iterable[str] | None = None, *, at: Address | None = None, may_lag: bool = False
    ) -> dict[str, Topic]:
        """Returns these topics, or all, at one moment. A topic that does not exist is left out.

        The request goes to the active controller, or to the broker that forwards to it. `at` names another broker,
        and `may_lag` allows any node, which also works without an active controller.

        Raises:
            Refused: a named topic may not be described.
        """
        names = None if names is None else sorted(set(names))
        session = self.session
        if at is not None:
            return await self._described_topics(
                names, lambda request: session.client.call_at(at, request, session.timeout_ms)
            )
        if not await self._reads_log():
            return await self._described_topics(names, session.read if may_lag else session.write)
        return logged_topics(await self.image(), names)

    async def partitions(self, names: Iterable[str] | None = None) -> dict[tuple[str, int], Partition]:
        return partitions_of(await self.topics(names))

    async def scan(
        self,
        visit: Callable[[Sequence[Topic]], Awaitable[None]],
        selection: Selection,
        is_wanted: Callable[[str], bool] = lambda name: True,
    ) -> None:
        """Passes the wanted topics to `visit` in pages, in the order of their names. It needs no active controller."""
        if not await self._reads_log():
            return await self._scan_nodes(visit, selection, is_wanted)
        for page in logged_pages(await self.image(), selection, is_wanted):
            await visit(page)
        return None

    async def moves(self, ongoing: Ongoing | None = None) -> dict[tuple[str, int], Partition]:
        """Returns the partitions that are being reassigned, or those in `ongoing`. It omits hidden topics."""
        if not await self._reads_log():
            return await self._described_moves(await self.reassignments() if ongoing is None else ongoing)
        return {
            key: move for key, move in logged_moves(await self.image()) if ongoing is None or key in ongoing
        }

    async def reassignments(self) -> Ongoing:
        """Returns the active controller's list of reassignments. Raises as `read_reassignments`."""
        if self._seen.ongoing is None:
            self._seen.ongoing = await read_reassignments(self.session)
        return self._seen.ongoing

    async def look_for_hidden_topics(self) -> Gap | None:
        """Notes and returns the gap that `topics` would have."""
        if await self._reads_log():
            return None
        return self._note(await (await self._start_search(self.session.write)).finish())

    # ---- configs

    async def min_isr(self, topics: Collection[str]) -> MinIsr:
        """Returns the min.insync.replicas of these topics under each broker, as far as the principal may read it."""
        if await self._reads_log():
            image = await self.image()
            settings = {topic: logged_min_isr(image, topic) for topic in topics}
        else:
            settings = await read_topic_settings(self.session, topics)
        inheriting = next((name for name in settings if settings[name].source != ConfigSource.TOPIC), None)
        if inheriting is None:
            return MinIsr(settings, BrokerDefaults({}, at_controller=True))
        defaults = await self.broker_defaults(inheriting)
        is_inherited = any(
            setting.source == ConfigSource.DYNAMIC_DEFAULT_BROKER for setting in settings.values()
        )
        if is_inherited and self._seen.has_elr is None:
            self._seen.has_elr = await self._has_eligible_replicas()
        return MinIsr(settings, defaults, has_elr=bool(self._seen.has_elr))

    async def _has_eligible_replicas(self) -> bool:
        """Tells whether a node reports that eligible leader replicas are on."""
        versions = await self.session.client.call_any(API_VERSIONS, self.session.timeout_ms)
        return any(
            level.name == ELR_VERSION and level.max_version_level for level in versions.finalized_features
        )

    async def broker_defaults(self, inheriting_topic: str | None = None) -> BrokerDefaults:
        """Asks the brokers for their min.insync.replicas. With a topic that inherits it, that needs fewer rights."""
        if self._seen.defaults is None:
            addresses = await self.unfenced_addresses()
            if (probes := self._seen.probes) is not None:  # a request to the others would only time out
                addresses = {id: at for id, at in addresses.items() if id in probes and probes[id].address}
            at_controller = await self.source() is not Source.BROKERS
            if at_controller or await may_describe_configs(self.session.read):
                by_broker = await ask_brokers(self.session, addresses)
            else:
                asked = addresses if inheriting_topic else {}
                by_broker = await ask_brokers(self.session, asked, inheriting_topic)
            self._seen.defaults = BrokerDefaults(by_broker, at_controller)
        return self._seen.defaults

    async def image(self) -> MetadataImage:
        """Returns the metadata in the leader's log, which needs CLUSTER_ACTION.

        Raises:
            NoSource: the leader rejects the request, or has records that this release cannot read.
            NoResponse: the leader does not respond.
        """
        self._log = self._log or LoggedCluster(self.session)
        try:
            return await self._log.image()
        except ExplainedError as error:
            self._log = None
            if error.kind is ErrorKind.NO_ANSWER:
                raise
            raise NoSource(
                "This command needs a broker.",
                why="a Kafka controller describes neither brokers nor topics, and its log could not be read: "
                + " ".join(str(error).split()),
                remedy="name a broker with --bootstrap, or use a principal with CLUSTER_ACTION",
            ) from error

    # ---- the sources

    async def _reads_log(self) -> bool:
        return await self.source() is Source.LOG

    async def _logged_brokers(self) -> BrokerList:
        """Returns the brokers in the log. Those that a broker lists too keep only the client's listener."""
        image = await self.image()
        if not self.has_topic_apis:
            return logged_brokers(image, await logged_addresses(self.session, image))
        listed = await read_brokers(self.session)
        logged = logged_brokers(image, at_same_listener(image, listed.running))
        listeners = {**logged.listeners, **{id: listed.addresses(id) for id in listed.by_id}}
        return attrs.evolve(logged, listeners=listeners)

    def _note(self, gap: Gap | None) -> Gap | None:
        if gap is not None and gap not in self._seen.gaps:
            self._seen.gaps.append(gap)
        return gap

    async def _lacks_cluster_describe(self) -> bool:
        """Asks only a broker, because a controller would deny the question to a principal without ALTER."""
        if self._is_restricted is None:
            is_broker = await self.source() is Source.BROKERS
            self._is_restricted = is_broker and not await is_allowed_on_cluster(
                self.session.read, Operation.DESCRIBE
            )
        return self._is_restricted

    async def _start_search(self, send: Send) -> HiddenTopicSearch:
        return await HiddenTopicSearch.start(send, is_restricted=await self._lacks_cluster_describe())

    async def _described_topics(self, names: Sequence[str] | None, send: Send) -> dict[str, Topic]:
        response = await send(ALL_TOPICS if names is None else topics_request(names))
        topics = {}
        for topic in response.topics:
            if topic.error_code is not ErrorCode.unknown_topic_or_partition:
                check_response(f"Could not describe topic {topic.name}.", topic.error_code, None)
                topics[topic.name or ""] = topic_of(topic)
        if names is None:
            search = await self._start_search(send)
            search.note_listed(topics)
            self._note(await search.finish())
        return topics

    async def _scan_nodes(
        self,
        visit: Callable[[Sequence[Topic]], Awaitable[None]],
        selection: Selection,
        is_wanted: Callable[[str], bool],
    ) -> None:
        search = await self._start_search(self.session.read)
        is_restricted = await self._lacks_cluster_describe()
        pages = TopicPages(self.session, selection, is_wanted, is_restricted, search.note_listed)
        while not pages.is_finished:
            page = await pages.next()
            if any(topic.partitions for topic in page) and (ongoing := await self._known_reassignments()):
                page = [
                    topic._replace(partitions=[with_move(part, ongoing) for part in topic.partitions])
                    for topic in page
                ]
            await visit(page)
        self._note(await search.finish())

    async def _known_reassignments(self) -> Ongoing:
        if self._seen.ongoing is None and _UNKNOWN_MOVES not in self.gaps:
            if not await self._lacks_cluster_describe():
                self._seen.ongoing = await try_read_reassignments(self.session)
            if self._seen.ongoing is None:
                self._note(_UNKNOWN_MOVES)
        return self._seen.ongoing or {}

    async def _described_moves(self, ongoing: Ongoing) -> dict[tuple[str, int], Partition]:
        moves = {}
        for names in in_parts(sorted({topic for topic, _ in ongoing})):
            for topic in (await self.session.write(topics_request(names))).topics:
                for part in topic_of(topic).partitions:
                    if move := ongoing.get(part.key):  # the list of reassignments is the newer one
                        moves[part.key] = with_move(part._replace(replicas=move.replicas), ongoing)
        return moves


async def read_topics(
    session: Session, names: Iterable[str] | None = None, *, may_lag: bool = False
) -> dict[str, Topic]:
    """Returns `ClusterReader.topics`, and warns if that may lack some."""
    reader = ClusterReader(session)
    topics = await reader.topics(names, may_lag=may_lag)
    session.reporter.warn(gap.text for gap in reader.gaps)
    return topics


async def read_topic_names(reader: ClusterReader, selection: Selection = Selection.NONE) -> list[str]:
    """Returns the sorted names of all topics, or of those with a degraded partition. Warns if they may lack some."""
    names: list[str] = []

    async def visit(page: Sequence[Topic]) -> None:
        names.extend(topic.name for topic in page if topic.partitions or selection is Selection.NONE)

    await reader.scan(visit, selection)
    reader.session.reporter.warn(gap.text for gap in reader.gaps)
    return names


async def read_partitions(
    session: Session, names: Iterable[str] | None = None
) -> dict[tuple[str, int], Partition]:
    return partitions_of(await read_topics(session, names))
