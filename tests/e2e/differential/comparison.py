"""Sends each request to both controllers, and notes where their responses or their states differ."""

import contextlib
import random
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import attrs
import trio

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.protocol.convert import UnencodableValue
from quorate.metadata.protocol.table import APIS, encode_request
from quorate.metadata.records.features import ELR_VERSION
from tests.e2e.differential import outcomes
from tests.e2e.differential.outcomes import RESPONSE, Fields, Subjects
from tests.e2e.differential.plan import Plan
from tests.e2e.differential.side import Key, Side
from tests.e2e.differential.wire import Route

_SHOWN_FIELDS: Final = 8
KAFKA_FAILED: Final = "Kafka's controller had an internal error"

EXPIRY: Final = "the end of the session"
FAILOVER: Final = "a failover"
UNCLEAN_CHECK: Final = "the check for unclean elections"
BALANCE_CHECK: Final = "the check for preferred leaders"
"""These four events happen only in lock-step. In the other histories they are parts of a tick."""


class CannotGoOn(Exception):
    """The history counts up to here, because all later differences could be consequences."""


@attrs.frozen
class Event:
    """What has happened since the last comparison."""

    name: str
    """That of the API, if it was one request."""
    broker: int | None = None
    request: Any = None
    """As our controller got it."""
    route: Route | None = None

    def targets_of(self, key: Key | str) -> list[tuple[int, ...] | None]:
        """Returns the replicas that each entry of a reassignment asks for this partition. None is a cancellation."""
        topics = self.request.topics if self.name == "AlterPartitionReassignments" else ()
        return [
            entry.replicas
            for topic in topics
            for entry in topic.partitions
            if (topic.name, entry.partition_index) == key
        ]

    def target_of(self, key: Key | str) -> tuple[int, ...] | None:
        """Returns the first of those targets. Other events ask for no replicas."""
        return next(iter(self.targets_of(key)), ())

    def __str__(self) -> str:
        if self.request is not None:
            return f"{self.request!r:.700} by {self.route}"
        return self.name if self.broker is None else f"{self.name} of broker {self.broker}"


@attrs.frozen(kw_only=True)
class Difference:
    plan: Plan | None = None
    """None in lock-step."""
    settings: Mapping[str, str] = attrs.Factory(dict)
    """The static configs that topics inherit."""
    event: Event
    subject: Key | str
    before: PartitionRegistration | None
    """Equal on both sides."""
    image_before: MetadataImage
    image: MetadataImage
    """Ours, after the event."""
    ours: Fields
    theirs: Fields
    """The subject's state, and with the prefix `response.` its part of the response."""

    @property
    def fields(self) -> set[str]:
        return {name for name in self.ours | self.theirs if self.ours.get(name) != self.theirs.get(name)}

    @property
    def is_kafka_3(self) -> bool:
        return self.plan is not None and self.plan.is_kafka_3

    @property
    def has_elr(self) -> bool:
        return self.image.features.level(ELR_VERSION) > 0

    def topic_config(self, key: str) -> str | None:
        """Returns the value that applies to the partition."""
        configs = self.image.configs
        inherited = configs.of(ResourceType.BROKER, "").get(key, self.settings.get(key))
        return configs.of(ResourceType.TOPIC, self.subject.topic).get(key, inherited)

    def was_offline(self, replica: int) -> bool:
        """Tells whether the replica's directory was missing from its broker's registration."""
        broker, directory = self.image_before.cluster.broker(replica), self.before.directory(replica)
        return broker is not None and directory is not None and not broker.has_online_directory(directory)

    @property
    def has_outdated_eligible_replicas(self) -> bool:
        """Whether the partition had eligible replicas from the time before the feature was disabled."""
        return not self.has_elr and self.before is not None and bool(self.before.eligible_leader_replicas)

    def __str__(self) -> str:
        lines = [f"{self.subject} after {self.event}"]
        if self.before is not None:
            active = [*filter(self.image.cluster.is_active, self.before.replicas)]
            offline = [id for id in self.before.replicas if self.was_offline(id)]
            lines.append(f"before: {_brief(self.before)}")
            lines.append(f"active now: {active}; had no directory: {offline}; ELR enabled: {self.has_elr}")
        lines += [
            f"{name}: ours {self.ours.get(name)!r:.300}, Kafka's {self.theirs.get(name)!r:.300}"
            for name in sorted(self.fields, key=len)[:_SHOWN_FIELDS]
        ]
        return "\n    ".join(lines)


def _brief(partition: PartitionRegistration) -> str:
    fields = attrs.asdict(partition, recurse=False)
    return ", ".join(
        f"{name}={value}" for name, value in fields.items() if name != "directories" and value != ()
    )


class Comparison:
    def __init__(self, plan: Plan, ours: Side, theirs: Side) -> None:
        self.ours, self.theirs = ours, theirs
        self.differences: list[Difference] = []
        self.events: list[Event] = []
        self.diverged: set[Key] = set()
        """These partitions are no longer compared, so every difference begins with equal partitions."""
        self.after_event: Callable[[Event], None] = lambda _: None
        self._plan, self._rng = plan, random.Random(f"routes {plan.seed}")
        self._image, self._partitions = ours.image, ours.partitions

    async def on_both[T](self, action: Callable[[Side], Awaitable[T]]) -> tuple[T, T]:
        results: dict[Side, T] = {}

        async def run(side: Side) -> None:
            results[side] = await action(side)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, self.theirs)
            nursery.start_soon(run, self.ours)
        return results[self.ours], results[self.theirs]

    def versions_of(self, api_key: int) -> list[int]:
        return [one for one in self.ours.versions[api_key] if one in self.theirs.versions.get(api_key, ())]

    def draw_route(self, request: Any, broker: int | None = None, user: str | None = None) -> Route:
        """Draws one of the versions that can express the request, and whether a broker forwards it."""
        versions = self.versions_of(request.api_key)
        version = versions[-1]
        if self._rng.random() < 0.4:
            with contextlib.suppress(UnencodableValue):
                older = self._rng.choice(versions)
                encode_request(request, older, 0, None)
                version = older
        if user is None and APIS[request.api_key].forwardable:
            (user,) = self._rng.choices((None, "admin", "alice"), (5, 4, 1))
        return Route(version=version, user=user, broker=broker)

    async def ask(self, request: Any, route: Route | None = None, **sender: Any) -> tuple[Event, Any, Any]:
        """Returns both responses. A request with a side's own ids or epochs is given as a function of the side."""
        requests = {
            side: request(side) if callable(request) else request for side in (self.ours, self.theirs)
        }
        ours = requests[self.ours]
        route = route or self.draw_route(ours, **sender)
        event = Event(APIS[ours.api_key].name, route.broker, ours, route)
        return event, *await self.on_both(lambda side: side.call(requests[side], route))

    async def send(self, request: Any, route: Route | None = None, **sender: Any) -> Any:
        """Asks, compares, and returns our response."""
        event, ours, theirs = await self.ask(request, route, **sender)
        await self.compare(event, *self.read_responses(event, ours, theirs))
        return ours

    def read_responses(self, event: Event, ours: Any, theirs: Any) -> tuple[Subjects, Subjects]:
        kafkas = outcomes.of_response(self.theirs, theirs)
        if any(value is ErrorCode.unknown_server_error for one in kafkas.values() for value in one.values()):
            raise CannotGoOn(f"{KAFKA_FAILED} at {event}")
        return outcomes.of_response(self.ours, ours), kafkas

    async def compare(
        self, event: Event, ours: Subjects | None = None, theirs: Subjects | None = None
    ) -> None:
        """Compares the states, and with them what the responses have said."""
        await self.on_both(Side.catch_up)
        ours, theirs = ours or {}, theirs or {}
        keys = self.ours.partitions | self.theirs.partitions
        unequal = {key for key in keys if self.ours.partitions.get(key) != self.theirs.partitions.get(key)}
        shown = [key for key in keys if key in unequal or ours.get(key) != theirs.get(key)]
        found = self.note(event, _with_state(self.ours, ours, shown), _with_state(self.theirs, theirs, shown))
        self._image, self._partitions = self.ours.image, self.ours.partitions
        self.diverged = {key for key in keys if key in self.diverged or self._has_other_factor(key.topic)}
        self.diverged |= unequal.intersection(found)
        if any(isinstance(subject, str) and subject != RESPONSE for subject in found):
            raise CannotGoOn("more than partitions differ")
        self.after_event(event)

    def note(self, event: Event, ours: Subjects, theirs: Subjects) -> list[Key | str]:
        """Returns the subjects that differ."""
        self.events.append(event)
        subjects = [
            one for one in ours | theirs if one not in self.diverged and ours.get(one) != theirs.get(one)
        ]
        self.differences += [
            Difference(
                plan=self._plan,
                event=event,
                subject=subject,
                before=self._partitions.get(subject),
                image_before=self._image,
                image=self.ours.image,
                ours=ours.get(subject, {}),
                theirs=theirs.get(subject, {}),
            )
            for subject in subjects
        ]
        return subjects

    def _has_other_factor(self, topic: str) -> bool:
        """The number of replicas of partition 0 limits min.insync.replicas for all partitions of its topic."""
        ours, theirs = (side.partitions.get(Key(topic, 0)) for side in (self.ours, self.theirs))
        return ours is None or theirs is None or len(ours.replicas) != len(theirs.replicas)


def _with_state(side: Side, response: Subjects, keys: list[Key]) -> Subjects:
    return outcomes.of_cluster(side) | outcomes.with_partitions(response, side.partitions, keys)
