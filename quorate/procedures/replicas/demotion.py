"""`brokers demote`: moves partition leadership off brokers without copying data, or undoes that. It saves the
replica orders, puts those brokers last, and runs a preferred leader election.

The orders are saved before the first change and forgotten after the last, so an interrupted command can be repeated.
A demotion that sets the mark `leads.last` reorders too, because a Kafka controller ignores the mark.
"""

from collections.abc import Mapping, Sequence

import attrs

from quorate.admin.client import elections
from quorate.admin.client.cluster_values import Partition, partitions_of
from quorate.admin.client.marks import read_marks
from quorate.admin.client.reader import ClusterReader, read_topics
from quorate.admin.client.reassignments import read_reassignments
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.procedures.replicas.checks import broker_names, partition_names
from quorate.procedures.replicas.demotion_file import DemotionFile
from quorate.procedures.replicas.demotion_plan import (
    ClusterPartitions,
    DemotionPlan,
    Demotions,
    plan_demotion,
    possible_leaders,
    why_still_leader,
)
from quorate.procedures.replicas.marking import change_marks
from quorate.procedures.replicas.permissions import read_permission_warnings
from quorate.procedures.replicas.reorder import REASSIGNING, predict_failures, reorder, wait_until_visible
from quorate.procedures.replicas.state import locked
from quorate.procedures.replicas.view import Move


@attrs.frozen(kw_only=True)
class Change(Move):
    """The new replica order or the new leader of one partition."""

    leader_before: int
    leader_after: int


@attrs.frozen(kw_only=True)
class DemotionResult:
    """The outcome of a demotion or an undo, or its expected outcome in a preview."""

    changes: Sequence[Change]
    left: Mapping[TopicPartition, str]
    """The reason for each partition that keeps a demoted leader or the wrong order."""
    superseded: Sequence[TopicPartition]
    demoted: frozenset[int]
    """All brokers in the state file afterwards."""
    changed_marks: frozenset[int] = frozenset()
    """The brokers whose mark was set, or lifted by an undo."""


@attrs.frozen(kw_only=True)
class Demoter:
    """Previews or runs one demotion of brokers, or one undo."""

    session: Session
    file: DemotionFile
    brokers: frozenset[int]
    undo: bool
    mark: bool = False
    """Whether a demotion sets `leads.last`. An undo lifts the marks that it finds in any case."""

    async def preview(self) -> DemotionResult:
        """Returns the expected result of `run`, and changes nothing."""
        marks = await self._marks_to_change()
        cluster, plan = await self._plan(marks)
        if marks:
            await change_marks(
                self.session, GuardrailKind.LEADS_LAST, marks, lift=self.undo, validate_only=True
            )
        failures = await predict_failures(self.session, plan.orders)
        failures = _drop_failed(plan, cluster, failures)
        expected = dict(cluster.partitions)
        for topic_partition, leader in plan.leaders.items():
            expected[topic_partition] = expected[topic_partition]._replace(leader=leader)
        result = self._result(cluster, plan, failures, expected)
        self.session.reporter.warn(
            await read_permission_warnings(self.session, result.changes, is_throttled=False)
        )
        return attrs.evolve(result, changed_marks=marks)

    async def run(self) -> DemotionResult:
        """Changes every partition that allows it. An incomplete undo keeps its brokers in the state file."""
        with locked(self.file.path):
            marks = await self._marks_to_change()
            cluster, plan = await self._plan(marks)
            if marks:
                await change_marks(self.session, GuardrailKind.LEADS_LAST, marks, lift=self.undo)
            self.file.save(Demotions(brokers=plan.demoted | self.brokers, saved=plan.saved))
            failures = await reorder(self.session, plan.orders)
            failures = _drop_failed(plan, cluster, failures)
            for topic_partition, error in (
                await elections.elect_preferred(self.session, [*plan.leaders])
            ).items():
                failures[topic_partition] = error.text()
                del plan.leaders[topic_partition]

            def is_visible(topic_partition: TopicPartition, partition: Partition) -> bool:
                has_order = plan.orders.get(topic_partition) in (None, partition.replicas)
                return has_order and plan.leaders.get(topic_partition) in (None, *possible_leaders(partition))

            await wait_until_visible(self.session, {*plan.orders, *plan.leaders}, is_visible)
            result = self._result(cluster, plan, failures, await ClusterReader(self.session).partitions())
            if self.undo:
                needed = {
                    topic_partition: saved
                    for topic_partition, saved in plan.saved.items()
                    if not result.demoted.isdisjoint(saved.original)
                }
                self.file.save(Demotions(brokers=result.demoted, saved=needed))
            return attrs.evolve(result, changed_marks=marks)

    async def _marks_to_change(self) -> frozenset[int]:
        requested = self.brokers if self.mark else frozenset[int]()
        if not self.undo:
            return requested
        marked = (await read_marks(self.session.write, self.brokers)).leads_last
        return marked | (requested & self.file.read().brokers)

    async def _plan(self, changed_marks: frozenset[int]) -> tuple[ClusterPartitions, DemotionPlan]:
        state = self.file.read()
        if self.undo and (unknown := self.brokers - state.brokers - changed_marks):
            raise Refused(
                f"No demotion of broker {broker_names(unknown)} is recorded.",
                where=str(self.file.path.absolute()),
                why="it has been undone already, or it used another state file",
                remedy="run the command in the directory of the demotion, or add its --state-file. "
                "If that file is lost, `quorate partitions rebalance` evens out the leaders",
            )
        reassigning = await read_reassignments(self.session)
        topics = await read_topics(self.session)
        if unlisted := {topic for topic, _ in state.saved} - topics.keys():
            # This fails for a topic that ACLs hide, whose saved orders would be dropped like a deleted topic's.
            topics |= await read_topics(self.session, unlisted)
        partitions = partitions_of(topics)
        holders = (broker for partition in partitions.values() for broker in partition.replicas)
        marked = (await read_marks(self.session.write, holders)).leads_last
        cluster = ClusterPartitions(
            partitions=partitions,
            leads_last=marked - changed_marks if self.undo else marked | changed_marks,
            topic_ids={name: str(topic.id) for name, topic in topics.items()},
            reassigning=reassigning,
        )
        plan = plan_demotion(cluster, state, self.brokers, undo=self.undo)
        if not self.undo:  # an undo must stay possible
            self.file.check_size(Demotions(brokers=plan.demoted, saved=plan.saved))
        self.session.reporter.warn(self._warnings(plan))
        return cluster, plan

    def _warnings(self, plan: DemotionPlan) -> list[str]:
        warnings = []
        if plan.superseded:
            warnings.append(
                f"the saved order of {partition_names(sorted(plan.superseded))} no longer applies, "
                "because of a reassignment or a new topic with the same name"
            )
        for broker in sorted(self.brokers - plan.demoted):
            preferred = {
                topic_partition for topic_partition, order in plan.orders.items() if order[0] == broker
            }
            if lagging := sorted(preferred - plan.leaders.keys()):
                warnings.append(
                    f"broker {broker} is not in sync in {partition_names(lagging)}, and cannot lead there yet: "
                    f"run `quorate brokers wait --id {broker} --elect` after the undo"
                )
        return warnings

    def _result(
        self,
        cluster: ClusterPartitions,
        plan: DemotionPlan,
        failures: Mapping[TopicPartition, str],
        afterwards: Mapping[TopicPartition, Partition],
    ) -> DemotionResult:
        must_not_lead = self.brokers & plan.demoted
        unresolved = {
            topic_partition: why_still_leader(partition, plan.demoted, cluster.leads_last)
            for topic_partition, partition in afterwards.items()
            if must_not_lead & possible_leaders(partition)
        }
        unresolved |= dict.fromkeys(plan.postponed, REASSIGNING)
        unresolved |= {
            topic_partition: reason
            for topic_partition, reason in failures.items()
            if topic_partition in afterwards
        }
        return DemotionResult(
            changes=_changes(cluster, plan),
            left=dict(sorted(unresolved.items())),
            superseded=sorted(plan.superseded),
            demoted=plan.demoted | self.brokers if unresolved else plan.demoted,
        )


def _drop_failed(
    plan: DemotionPlan, cluster: ClusterPartitions, failures: Mapping[TopicPartition, str]
) -> dict[TopicPartition, str]:
    """Removes the failed orders from the plan. Returns the failures, except where the order was already right."""
    relevant = {}
    for topic_partition, reason in failures.items():
        if plan.orders.pop(topic_partition) != cluster.partitions[topic_partition].replicas:
            plan.leaders.pop(topic_partition, None)
            relevant[topic_partition] = reason
    return relevant


def _changes(cluster: ClusterPartitions, plan: DemotionPlan) -> list[Change]:
    changes = []
    for topic_partition in sorted({*plan.orders, *plan.leaders}):
        partition = cluster.partitions[topic_partition]
        change = Change(
            topic=topic_partition[0],
            partition=topic_partition[1],
            before=partition.replicas,
            after=plan.orders.get(topic_partition, partition.replicas),
            leader_before=partition.leader,
            leader_after=plan.leaders.get(topic_partition, partition.leader),
        )
        if change.before != change.after or change.leader_before != change.leader_after:
            changes.append(change)
    return changes
