"""An unclean election of the replica with the best log (`log_comparison`).

The controller elects the first online replica. So the replicas are sorted by their logs for the election, and get
their order back afterwards. If the best fails at that moment, the second best wins.
"""

from collections.abc import Collection, Mapping

import attrs

from quorate.admin.client import elections
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.printable import concatenated
from quorate.metadata.records import NO_LEADER
from quorate.procedures.replicas.checks import grouped_reasons, partition_names
from quorate.procedures.replicas.log_comparison import LogComparison
from quorate.procedures.replicas.reading import read_replicas
from quorate.procedures.replicas.reorder import REASSIGNING, predict_failures, reorder, wait_until_visible


@attrs.frozen(kw_only=True)
class ElectionResult:
    """The outcome for each partition, and the leaders of those that have one."""

    outcomes: elections.Outcomes
    leaders: Mapping[TopicPartition, int]


@attrs.frozen(kw_only=True)
class LongestLogElection:
    """The election for some leaderless partitions. A comparison may cover only some of a partition's replicas."""

    session: Session
    assignments: Assignments
    comparisons: Mapping[TopicPartition, LogComparison]
    allows_uncertain: bool
    is_held: bool = False
    """Whether a recovery keeps these partitions offline. Then only a reassignment prevents their reordering."""

    async def preview(self) -> ElectionResult:
        """Returns the expected result of `run`, and changes nothing."""
        failures = await predict_failures(self.session, self._orders())
        if self.is_held:
            failures = {key: reason for key, reason in failures.items() if reason == REASSIGNING}
        refusals = await self._failed_outcomes(failures)
        leaders = {
            topic_partition: self._order(topic_partition)[0]
            for topic_partition in self.comparisons
            if topic_partition not in refusals
        }
        successes: elections.Outcomes = dict.fromkeys(leaders, (ErrorCode.none, None))
        return ElectionResult(outcomes=refusals | successes, leaders=leaders)

    async def run(self) -> ElectionResult:
        """Elects the leaders. If interrupted, it leaves the replicas reordered, because the election may be under
        way.
        """
        orders = self._orders()
        changed = [key for key, order in orders.items() if order != self.assignments[key]]
        try:
            failures = await reorder(self.session, orders)
            outcomes = await self._failed_outcomes(failures)
            electable = [
                topic_partition for topic_partition in self.comparisons if topic_partition not in outcomes
            ]
            outcomes |= await elections.elect(self.session, elections.UNCLEAN, electable)
            elected = [
                topic_partition
                for topic_partition, (code, _) in outcomes.items()
                if code in elections.SUCCESSES
            ]
            partitions = await wait_until_visible(
                self.session, elected, lambda _, partition: partition.has_leader
            )
            await self._restore_orders(
                [topic_partition for topic_partition in changed if topic_partition not in failures], outcomes
            )
        except BaseException:
            if changed:
                self.session.reporter.warn([f"the replicas of {partition_names(changed)} may stay reordered"])
            raise
        leaders = {topic_partition: partition.leader for topic_partition, partition in partitions.items()}
        for topic_partition, leader in leaders.items():
            best = self._order(topic_partition)[0]
            if leader != best and outcomes[topic_partition][0] is ErrorCode.none:
                winner = "an unlisted broker" if leader == NO_LEADER else f"broker {leader}"
                message = f"{winner} leads instead of broker {best}, which will truncate its log to follow"
                outcomes[topic_partition] = (ErrorCode.preferred_leader_not_available, message)
        return ElectionResult(outcomes=outcomes, leaders=leaders)

    async def _restore_orders(self, reordered: list[TopicPartition], outcomes: elections.Outcomes) -> None:
        failures = {
            topic_partition: "its election may still be under way"
            for topic_partition in reordered
            if outcomes[topic_partition][0] is ErrorCode.request_timed_out
        }
        originals = {
            topic_partition: self.assignments[topic_partition]
            for topic_partition in reordered
            if topic_partition not in failures
        }
        failures |= await reorder(self.session, originals)
        if failures:
            self.session.reporter.warn(
                [concatenated("the replica order was not restored in ", grouped_reasons(failures))]
            )

    def _order(self, topic_partition: TopicPartition) -> tuple[int, ...]:
        ranked = [log.broker for log in self.comparisons[topic_partition].ranking]
        return (*ranked, *(broker for broker in self.assignments[topic_partition] if broker not in ranked))

    def _orders(self) -> dict[TopicPartition, tuple[int, ...]]:
        """Returns the orders to request, including those that seem to be in place: the metadata may be outdated."""
        return {
            topic_partition: self._order(topic_partition)
            for topic_partition in self.comparisons
            if not self._why_not_electable(topic_partition)
        }

    def _why_not_electable(self, topic_partition: TopicPartition) -> str | None:
        comparison = self.comparisons[topic_partition]
        if comparison.best is None:
            if any(log.end_offset is not None for log in comparison.logs):
                return "the replicas that reported their logs are fenced or shutting down: wait until one is active"
            return "no replica has reported its log"
        if comparison.doubts and not self.allows_uncertain:
            return f"{'; '.join(comparison.doubts)}. --allow-uncertain elects broker {comparison.best.broker} anyway"
        return None

    async def _failed_outcomes(self, reorder_failures: Mapping[TopicPartition, str]) -> elections.Outcomes:
        blocked = reorder_failures.keys() - await self._won_without_reordering(reorder_failures)
        refusals: elections.Outcomes = {}
        for topic_partition in self.comparisons:
            if objection := self._why_not_electable(topic_partition):
                refusals[topic_partition] = (ErrorCode.eligible_leaders_not_available, objection)
            elif topic_partition in blocked:
                message = (
                    f"broker {self._order(topic_partition)[0]} cannot become "
                    f"the first replica: {reorder_failures[topic_partition]}"
                )
                refusals[topic_partition] = (ErrorCode.invalid_replica_assignment, message)
        return refusals

    async def _won_without_reordering(self, partitions: Collection[TopicPartition]) -> set[TopicPartition]:
        """Returns the partitions whose first online replica is now the one that won the comparison.

        The replicas are read again, because a reassignment may have put an empty one first since the comparison.
        """
        if not partitions:
            return set()
        current = await read_replicas(self.session, (topic for topic, _ in partitions))
        won = set()
        for topic_partition in current.partitions.keys() & partitions:
            reassignment = current.ongoing.get(topic_partition)
            replicas = (
                current.partitions[topic_partition].replicas
                if reassignment is None
                else reassignment.replicas
            )
            comparison = self.comparisons[topic_partition]
            offline = {log.broker for log in comparison.logs if not log.is_online}
            first = next((broker for broker in replicas if broker not in offline), None)
            best = self._order(topic_partition)[0]
            if first == best:
                won.add(topic_partition)
        return won
