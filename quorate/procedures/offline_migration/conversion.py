"""Converts Kafka's znodes and the brokers' replica inventories into the first KRaft metadata image and a manifest,
which is the plan for the later steps of the offline migration (pure).

The result depends on nothing else: every run gives the same bytes.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.controller.migration.operations import try_copy
from quorate.disks.kafka_disks.coordinator_logs import Release, release_text
from quorate.disks.kafka_disks.effective import UNCLEAN_ELECTION, is_true
from quorate.disks.kafka_disks.inventory import NONE, DirectoryInventory, Inventory
from quorate.metadata.configs.connect_string import ConnectString
from quorate.metadata.configs.keys import is_sensitive
from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.ids import NodeId, uuid_to_text
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.records import (
    NO_LEADER,
    AnyDataRecord,
    ConfigRecord,
    PartitionRecord,
    ProducerIdsRecord,
    TopicRecord,
)
from quorate.metadata.records.features import format_records
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS
from quorate.procedures.offline_migration import claims
from quorate.procedures.offline_migration.broker_rules import (
    IGNORED_KEYS,
    broker_location,
    check_brokers,
    last_activity_ms,
    oldest_release,
)
from quorate.procedures.offline_migration.controller_config import (
    INCOMPLETE,
    JAVA_STORE,
    ControllerChoices,
    check_stores,
    controller_settings,
    old_brokers,
)
from quorate.procedures.offline_migration.formats import (
    Acl,
    BrokerPlan,
    Controller,
    ControllersOf,
    DirectoryPlan,
    Manifest,
    Notice,
    PartitionPlan,
    Quota,
    Target,
    TopicPlan,
)
from quorate.procedures.offline_migration.leaders import Choice, Copy, NoSafeLeader, choose
from quorate.procedures.offline_migration.lost_brokers import without_lost
from quorate.procedures.offline_migration.survey import (
    FIRST_METADATA_VERSION,
    Survey,
    check_controller_ids,
    derived_id,
    survey,
)
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.issues import FindingCollector, in_order
from quorate.zookeeper.kafka_znodes.layout import BLOCK_SIZE
from quorate.zookeeper.kafka_znodes.reading import Batch
from quorate.zookeeper.znodes import Tree

_MOVE_AWAY: Final = "Move the directory that is outdated out of log.dirs, and inspect again"


@attrs.frozen(kw_only=True)
class ConversionRequest:
    """The operator's inputs and options for a conversion."""

    target: Target
    controllers_of: ControllersOf
    controllers: tuple[Controller, ...]
    inventories: Sequence[Inventory]
    source: Release | None = None
    """The release that the old brokers ran, if the operator stated it."""
    lost: Collection[int] = ()
    """The brokers whose disks are permanently lost."""
    zookeeper: str = ""
    """The connect string with which the tree was read."""
    secrets: tuple[str, ...] = attrs.field(default=(), repr=False)
    files: Sequence[Mapping[str, str]] = attrs.field(default=(), repr=False)
    """The available server.properties files. They supply the secrets, which inventories omit."""
    choices: ControllerChoices = attrs.field(factory=ControllerChoices)
    is_jceks: Callable[[str], bool | None] = lambda _: None
    """Tells whether a file is a JCEKS keystore, or returns None if the file is unavailable."""


@attrs.frozen(kw_only=True)
class Conversion:
    """The result of a conversion. `image` and `manifest` are None if there is a blocker.

    The manifest does not have the backup's digest yet.
    """

    issues: tuple[Finding, ...]
    image: MetadataImage | None = None
    manifest: Manifest | None = None
    of_controllers: Mapping[str, str | None] = attrs.field(factory=dict, repr=False)
    """The settings that all controllers share. A missing value is None."""


def convert(tree: Tree, request: ConversionRequest) -> Conversion:
    """Builds the image and the manifest. It collects all issues instead of failing at the first."""
    request = attrs.evolve(
        request, inventories=sorted(request.inventories, key=lambda inventory: inventory.broker_id)
    )
    controller_ids = [controller.id for controller in request.controllers]
    surveyed = survey(
        tree, request.target, request.secrets, controller_ids, request.inventories, request.source
    )
    issues = FindingCollector(frozenset(), list(surveyed.issues))
    claims.check_stopped(tree, issues)
    check_brokers(tree, surveyed, request.inventories, request.lost, issues)
    check_controller_ids(issues, controller_ids, {inventory.broker_id for inventory in request.inventories})
    converter = _Converter(surveyed, request, issues)
    image, rejected = try_copy(converter.batches(), MetadataImage.EMPTY)
    issues.findings += rejected
    brokers = tuple(map(converter.broker_plan, request.inventories))
    _check_tree(request, brokers, surveyed.reading.pending_deletions, issues)
    # The manifest does not depend on the controllers' files. It omits ignored keys, so that a repeated conversion
    # matches the claim of release 0.8.0.
    notices = in_order(dict.fromkeys(issue for issue in issues.findings if issue.code != IGNORED_KEYS))
    of_controllers = controller_settings(
        old_brokers(surveyed, request.inventories, request.files),
        request.target,
        request.controllers_of,
        request.choices,
        len(request.controllers),
        issues,
        has_tokens=surveyed.has_tokens,
        has_acls=surveyed.has_acls,
    )
    if request.controllers_of is ControllersOf.QUORATE:
        check_stores(of_controllers, request.choices, request.is_jceks, issues)
    ordered = in_order(dict.fromkeys(map(_downgrade_config_blocker, issues.findings)))
    if any(issue.severity is Severity.BLOCKER for issue in ordered):
        return Conversion(issues=ordered)
    image = attrs.evolve(
        image, provenance=Provenance(offset=0, epoch=1, append_time_ms=last_activity_ms(tree))
    )
    source = None if request.source is None else release_text(request.source)
    manifest = Manifest(
        cluster_id=surveyed.reading.cluster_id or "",
        target=request.target,
        controllers_of=request.controllers_of,
        controllers=request.controllers,
        brokers=brokers,
        topics=converter.topics,
        features=dict(image.features.levels),
        controller_epoch=surveyed.reading.controller_epoch or 0,
        oldest_release=source or oldest_release(request.inventories),
        source_release=source,
        notices=tuple(Notice(code=issue.code, where=issue.path, words=issue.message) for issue in notices),
        file_configs=surveyed.file_configs or None,
    )
    return Conversion(
        issues=ordered, image=image, manifest=_with_settings(manifest, image), of_controllers=of_controllers
    )


def _downgrade_config_blocker(issue: Finding) -> Finding:
    """Turns a blocker in the controllers' files into a warning, so that it does not prolong the outage.

    The metadata can be converted without those files.
    """
    is_of_files = issue.code in (*INCOMPLETE, JAVA_STORE)
    return attrs.evolve(issue, severity=Severity.WARNING) if is_of_files else issue


def _check_tree(
    request: ConversionRequest,
    brokers: Sequence[BrokerPlan],
    deleted: Collection[str],
    issues: FindingCollector,
) -> None:
    """Adds a blocker if the replicas suggest another cluster's znodes. Before Kafka 2.4, disks have no cluster id."""
    directories = [directory for broker in brokers for directory in broker.directories]
    strays = sum(
        name.rpartition("-")[0] not in deleted for directory in directories for name in directory.strays
    )
    without_cluster_id = [
        inventory
        for inventory in request.inventories
        if inventory.cluster_id is None and "zookeeper.connect" in inventory.settings
    ]
    chroots = {_chroot(inventory.settings["zookeeper.connect"]) for inventory in without_cluster_id}
    if strays and not any(directory.replicas for directory in directories):
        message = f"It knows none of the brokers' replicas ({strays:,}): all would be set aside"
    elif strays and request.zookeeper and chroots - {_chroot(request.zookeeper)}:
        used = min(chroots - {_chroot(request.zookeeper)})
        message = f"It lacks replicas ({strays:,}), and the brokers used the chroot {used}"
    else:
        return
    remedy = "Give --zookeeper the brokers' zookeeper.connect, with its chroot"
    issues.block(Category.CLUSTER, paths.TOPICS, "other-tree", message, remedy)


def _chroot(connect: str) -> str:
    return ConnectString.parse(connect).chroot or "/"


class _Converter:
    """Combines ZooKeeper's metadata and the inventories into metadata records and manifest entries."""

    def __init__(self, surveyed: Survey, request: ConversionRequest, issues: FindingCollector) -> None:
        self.topics: dict[str, TopicPlan] = {}
        self._survey = surveyed
        self._order = request
        self._issues = issues
        self._stateless = set(surveyed.reading.defaulted)
        self._inspected = {inventory.broker_id for inventory in request.inventories}
        self._unclean = [
            inventory.broker_id
            for inventory in request.inventories
            if surveyed.old_config(inventory.broker_id, inventory.file).is_on(UNCLEAN_ELECTION)
        ]
        self._sole_isr_counts: Counter[int] = Counter()
        self._assigned: dict[tuple[str, int], tuple[int, ...]] = {}
        self._copies: defaultdict[tuple[str, int], dict[int, Copy]] = defaultdict(dict)
        for inventory in request.inventories:
            for directory in inventory.directories:
                self._add_copies(inventory.broker_id, directory)

    def _add_copies(self, broker: int, directory: DirectoryInventory) -> None:
        starts = directory.start_offsets or {}
        for replica in directory.replicas:
            copy = Copy(replica, directory.path, directory.clean_shutdown, starts.get(replica.name, 0))
            first = self._copies[replica.topic, replica.partition].setdefault(broker, copy)
            if first.directory != directory.path:
                message = f"The broker has this replica in {first.directory} too"
                self._issues.block(
                    Category.PARTITIONS, _replica_location(broker, copy), "replica-twice", message, _MOVE_AWAY
                )

    def batches(self) -> Iterator[Batch]:
        yield Batch(
            category=Category.CLUSTER, path=paths.FEATURE, records=format_records(FIRST_METADATA_VERSION)
        )
        for batch in self._survey.reading.batches:
            match batch.records[0]:
                case TopicRecord() as topic:
                    yield attrs.evolve(batch, records=tuple(self._topic(topic, batch.records)))
                case ConfigRecord(resource_name=name):
                    if records := tuple(self._configs(BROKER, name)):
                        yield attrs.evolve(batch, records=records)
                case ProducerIdsRecord():
                    pass
                case _:
                    yield batch
        yield from self._producer_ids()

    def _configs(self, kind: int, name: str) -> Iterator[ConfigRecord]:
        for key, value in sorted(self._survey.configs.get((kind, name), {}).items()):
            yield ConfigRecord(resource_type=kind, resource_name=name, name=key, value=value)

    def _topic(self, topic: TopicRecord, records: Sequence[AnyDataRecord]) -> Iterator[AnyDataRecord]:
        yield topic
        yield from self._configs(TOPIC, topic.name)
        id = uuid_to_text(topic.topic_id)
        plans, starts, epochs = [], [], []
        for stored in records:
            if not isinstance(stored, PartitionRecord):
                continue
            key = topic.name, stored.partition_id
            state = self._without_lost(key, stored)
            self._assigned[key] = state.replicas
            copies = {broker: copy for broker, copy in self._copies[key].items() if broker in state.replicas}
            self._check_topic_id(id, copies)
            choice = self._choice(key, state, copies)
            plans.append(PartitionPlan(choice.isr[0] if choice.isr else NONE, choice.end_offset))
            starts.append(max((copies[broker].start for broker in choice.isr if broker in copies), default=0))
            if len(choice.isr) == 1:
                self._sole_isr_counts[choice.isr[0]] += 1
            epochs.append(
                max([state.leader_epoch, *(other.replica.leader_epoch for other in copies.values())]) + 1
            )
            # A leader that never registers has no session that could expire.
            yield attrs.evolve(
                state,
                leader=NO_LEADER,
                isr=choice.isr,
                leader_epoch=epochs[-1],
                partition_epoch=state.partition_epoch + 1,
            )
        configs = self._survey.configs.get((TOPIC, topic.name), {})
        self.topics[topic.name] = TopicPlan(
            id=id,
            partitions=tuple(plans),
            configs=configs,
            start_offsets=tuple(starts),
            leader_epochs=tuple(epochs),
        )

    def _without_lost(self, key: tuple[str, int], state: PartitionRecord) -> PartitionRecord:
        lost = self._order.lost
        if not lost:
            return state
        if all(id in lost for id in state.isr) and not self._copies[key].keys() & {*state.replicas}:
            self._stateless.add(key)  # it may begin without a directory
        return without_lost(state, lost, self._copies[key], sorted(self._inspected))

    def _check_topic_id(self, id: str, copies: Mapping[int, Copy]) -> None:
        for broker, copy in copies.items():
            if copy.replica.topic_id not in (None, id):
                message = (
                    f"Its partition.metadata has the topic id {copy.replica.topic_id}, and the topic has {id}"
                )
                remedy = "If it has this topic's messages, delete its partition.metadata, and inspect again"
                if any(other.replica.topic_id == id and other.end for other in copies.values()):
                    remedy += (
                        ". If it is of an earlier topic, move it out of log.dirs: another broker has this one"
                    )
                self._issues.block(
                    Category.TOPICS, _replica_location(broker, copy), "topic-id-differs", message, remedy
                )

    def _choice(self, key: tuple[str, int], state: PartitionRecord, copies: Mapping[int, Copy]) -> Choice:
        if not self._inspected.issuperset(state.replicas):
            return Choice(state.isr, 0)  # the missing inventory is a blocker
        only_one = self._order.controllers_of is ControllersOf.KAFKA
        try:
            choice = choose(state, copies, has_state=key not in self._stateless, only_one=only_one)
        except NoSafeLeader as error:
            self._issues.block(
                Category.PARTITIONS, paths.state(*key), error.code, error.what, error.remedy or ""
            )
            return Choice(state.isr, 0)
        for broker in state.replicas:
            end = copies[broker].end if broker in copies else 0
            if end > choice.end_offset:
                message = (
                    f"It ends at offset {end}, and will follow broker {choice.isr[0]}, at {choice.end_offset}"
                )
                remedy = (
                    "Copy the directory first if you need these messages: the old cluster would drop them too"
                )
                self._issues.warn(
                    Category.PARTITIONS,
                    _replica_location(broker, copies[broker]),
                    "truncated",
                    message,
                    remedy,
                )
            if end < choice.end_offset and (source := self._unclean_source(key[0])):
                message = f"Broker {broker} is behind, and would lead if it started first: {source}"
                remedy = (
                    "Set it to false until all brokers have started: in ZooKeeper with Kafka's zookeeper-shell; in "
                    "server.properties on every broker, and inspect again"
                )
                self._issues.block(
                    Category.PARTITIONS, paths.state(*key), "unclean-election", message, remedy
                )
        return choice

    def _unclean_source(self, topic: str) -> str | None:
        """Returns which setting enables unclean election for a topic, if any. Any broker could be the old
        controller.
        """
        topic_value = self._survey.configs.get((TOPIC, topic), {}).get(UNCLEAN_ELECTION)
        if topic_value is not None:
            return f"the topic has {UNCLEAN_ELECTION}=true" if is_true(topic_value) else None
        return f"broker {self._unclean[0]} ran with {UNCLEAN_ELECTION}=true" if self._unclean else None

    def _producer_ids(self) -> Iterator[Batch]:
        """Yields a next producer id above all used ones. A reused id makes brokers drop messages (KAFKA-15552)."""
        records = self._survey.reading.records()
        next_id = max(
            (record.next_producer_id for record in records if isinstance(record, ProducerIdsRecord)),
            default=0,
        )
        copies = (copy for copies in self._copies.values() for copy in copies.values())
        used = max((copy.replica.producer_id for copy in copies), default=NONE)
        if used >= next_id:
            message = f"The logs have producer id {used}, and ZooKeeper would give {next_id} next: ids go above both"
            self._issues.warn(Category.PRODUCER_IDS, paths.PRODUCER_IDS, "producer-ids-raised", message, "")
            next_id = used + BLOCK_SIZE
        if next_id:
            record = ProducerIdsRecord(broker_id=NodeId(NONE), broker_epoch=NONE, next_producer_id=next_id)
            yield Batch(category=Category.PRODUCER_IDS, path=paths.PRODUCER_IDS, records=(record,))

    def broker_plan(self, inventory: Inventory) -> BrokerPlan:
        """Returns a broker's entry in the manifest. `batches` must have been consumed first."""
        return BrokerPlan(
            id=inventory.broker_id,
            host=inventory.host,
            server_properties=inventory.server_properties,
            settings=inventory.settings,
            config=inventory.config,
            sole_copies=self._sole_isr_counts[inventory.broker_id],
            directories=tuple(
                self._directory_plan(inventory.broker_id, directory) for directory in inventory.directories
            ),
        )

    def _directory_plan(self, broker: int, directory: DirectoryInventory) -> DirectoryPlan:
        staying: defaultdict[str, list[int]] = defaultdict(list)
        strays = []
        for replica in directory.replicas:
            if broker in self._assigned.get((replica.topic, replica.partition), ()):
                staying[replica.topic].append(replica.partition)
                continue
            strays.append(replica.name)
            message = (
                f"It is not assigned there, and will be renamed to …-stray (end offset {replica.end_offset})"
            )
            where = broker_location(broker, f"{directory.path}/{replica.name}")
            self._issues.warn(Category.PARTITIONS, where, "stray", message, "Delete it once you are sure")
        new_id = derived_id(self._survey.reading.cluster_id, broker, directory.path, directory.fingerprint)
        return DirectoryPlan(
            path=directory.path,
            directory_id=directory.directory_id or uuid_to_text(new_id),
            fingerprint=directory.fingerprint,
            replicas={topic: tuple(sorted(indexes)) for topic, indexes in staying.items()},
            strays=tuple(sorted(strays)),
            earlier_strays=directory.strays,
        )


def _replica_location(broker: int, copy: Copy) -> str:
    return broker_location(broker, f"{copy.directory}/{copy.replica.name}")


def _with_settings(manifest: Manifest, image: MetadataImage) -> Manifest:
    """Adds what `verify` compares, without secrets. An unknown key may be a plugin's password."""
    users = image.credentials
    return attrs.evolve(
        manifest,
        broker_configs={
            name: {key: None if is_sensitive(BROKER, key) else value for key, value in settings.items()}
            for (kind, name), settings in image.configs.resources()
            if kind == BROKER
        },
        acls=tuple(sorted(Acl(*attrs.astuple(acl)) for acl in image.acls.by_id.values())),
        users={
            user: {
                SCRAM_MECHANISMS[number]: credential.iterations
                for number, credential in users.mechanisms_of(user).items()
            }
            for user in users.users()
        },
        quotas=tuple(
            Quota(entity=dict(entity), values={key: repr(value) for key, value in values.items()})
            for entity, values in image.quotas.entities()
        ),
        tokens=len(image.tokens.by_id),
    )
