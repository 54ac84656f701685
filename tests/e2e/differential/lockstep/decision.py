"""What one controller has decided in a step, and how two decisions differ."""

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any
from uuid import UUID

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.kafka_runs import kafka_value
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records import (
    AnyDataRecord,
    BrokerRegistrationChangeRecord,
    PartitionRecord,
    TopicRecord,
)
from quorate.metadata.records.kafka_records import decode_record
from tests.e2e.differential import outcomes
from tests.e2e.differential.comparison import Difference, Event
from tests.e2e.differential.lockstep.oracle import Answer
from tests.e2e.differential.outcomes import ERROR, EXCEPTION, RESPONSE, Subjects
from tests.e2e.differential.side import MISSING, Key


@attrs.frozen(eq=False)
class State:
    image: MetadataImage

    @cached_property
    def partitions(self) -> Mapping[Key, PartitionRegistration]:
        topics = sorted(self.image.topics, key=lambda topic: topic.name)
        return {
            Key(topic.name, index): partition for topic in topics for index, partition in topic.partitions()
        }

    @cached_property
    def others(self) -> Subjects:
        """The brokers, features and configs."""
        image = self.image
        subjects: Subjects = {
            f"broker {id}": {
                "state": broker.state,
                "process": broker.incarnation_id,
                "disks": set(broker.log_dirs),
            }
            for id, broker in image.cluster.brokers.items()
        }
        subjects["features"] = {name: level for name, level in image.features.levels.items() if level}
        subjects["configs"] = {str(resource): dict(values) for resource, values in image.configs.unordered()}
        return subjects

    def topic_name(self, topic_id: UUID) -> str:
        topic = self.image.topics.by_id(topic_id)
        return MISSING if topic is None else topic.name

    def after(self, records: Sequence[AnyDataRecord], offset: int) -> State:
        """`offset` is that of the first record."""
        if not records:
            return self
        delta = MetadataDelta(self.image)
        delta.replay_all(records, offset)
        last = Provenance(
            offset=offset + len(records) - 1, epoch=self.image.provenance.epoch, append_time_ms=0
        )
        return State(delta.apply(last))


@attrs.frozen
class Decision:
    values: Sequence[bytes]
    """The records, in Kafka's format."""
    state: State
    response: Any = None
    error_code: ErrorCode = ErrorCode.none
    exception: str | None = None


def quorates_decision(records: Sequence[AnyDataRecord], state: State, response: Any) -> Decision:
    """The error code is that of the response, or else that of its first item."""
    items = getattr(response, "topics", ()) or getattr(response, "responses", ())
    codes = [getattr(part, "error_code", ErrorCode.none) for part in (response, *items[:1])]
    error_code = next((code for code in codes if code is not ErrorCode.none), ErrorCode.none)
    return Decision([*map(kafka_value, records)], state, response, error_code)


def kafkas_decision(answer: Answer, before: State, offset: int, ours: Decision) -> Decision:
    """Records that equal those of Quorate give its state, so they are not replayed."""
    values, said = answer.values, (answer.response, answer.error_code, answer.exception)
    if sorted(map(_without_version, values)) == sorted(map(_without_version, ours.values)):
        return Decision(values, ours.state, *said)
    records = [*map(decode_record, values)]
    if records and ours.values and isinstance(records[0], TopicRecord):  # its id is random
        records = [_with_topic_id(record, decode_record(ours.values[0]).topic_id) for record in records]
    try:
        return Decision([*map(kafka_value, records)], before.after(records, offset), *said)
    except ReplayError as error:
        return Decision((), before, exception=f"its records cannot be replayed: {error}")


def _without_version(value: bytes) -> bytes:
    """Kafka writes a change of a registration in the lowest version that has its fields."""
    _frame_version, api_key, _version = value[:3]
    return value[:2] + value[3:] if api_key == BrokerRegistrationChangeRecord.api_key else value


def _with_topic_id(record: AnyDataRecord, topic_id: UUID) -> AnyDataRecord:
    return (
        attrs.evolve(record, topic_id=topic_id)
        if isinstance(record, TopicRecord | PartitionRecord)
        else record
    )


def differences(
    settings: Mapping[str, str], event: Event, before: State, ours: Decision, theirs: Decision
) -> list[Difference]:
    our_subjects, their_subjects = _unequal_parts(before, ours, theirs)
    return [
        Difference(
            settings=settings,
            event=event,
            subject=subject,
            before=before.partitions.get(subject),
            image_before=before.image,
            image=ours.state.image,
            ours=our_subjects.get(subject, {}),
            theirs=their_subjects.get(subject, {}),
        )
        for subject in our_subjects | their_subjects
        if our_subjects.get(subject) != their_subjects.get(subject)
    ]


def _unequal_parts(before: State, ours: Decision, theirs: Decision) -> list[Subjects]:
    """Returns the subjects of both decisions, except those that are plainly equal."""
    if theirs.exception is not None:
        return [{}, {EXCEPTION: {"text": theirs.exception}}]
    decisions = ours, theirs
    if theirs.response is None:
        said = [{RESPONSE: {ERROR: decision.error_code}} for decision in decisions]
    elif ours.response == theirs.response and ours.state is theirs.state:
        said = [{}, {}]
    else:
        said = [outcomes.of_response(before, decision.response) for decision in decisions]
    if said[0] == said[1] and ours.state is theirs.state:
        return [{}, {}]
    our_partitions, their_partitions = ours.state.partitions, theirs.state.partitions
    keys = [
        key
        for key in our_partitions | their_partitions
        if our_partitions.get(key) != their_partitions.get(key) or said[0].get(key) != said[1].get(key)
    ]
    return [
        decision.state.others | outcomes.with_partitions(response, decision.state.partitions, keys)
        for decision, response in zip(decisions, said, strict=True)
    ]
