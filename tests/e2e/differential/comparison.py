"""Sends each request to both controllers, and notes where their responses or their states differ."""

from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

import attrs
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.cluster import ClusterImage
from quorate.metadata.image.partition import PartitionRegistration
from tests.e2e.differential.side import Fields, Key, Side, Subjects

Request = Callable[..., Awaitable[Subjects]]
"""A method of `Side`."""


class KafkaFailed(Exception):
    """Kafka's controller had an internal error. The history counts up to there."""


@attrs.frozen(kw_only=True)
class Difference:
    request: str
    arguments: tuple[Any, ...]
    subject: Key | str
    before: PartitionRegistration | None
    """Equal on both sides."""
    brokers_before: ClusterImage
    brokers: ClusterImage
    """After the request."""
    ours: Fields
    theirs: Fields
    """The subject's state, and with the prefix `response.` its part of the response."""

    @property
    def fields(self) -> set[str]:
        return {name for name in self.ours | self.theirs if self.ours.get(name) != self.theirs.get(name)}

    def __str__(self) -> str:
        arguments = [one.get(self.subject) if isinstance(one, dict) else one for one in self.arguments]
        lines = [f"{self.subject} after {self.request}{tuple(arguments)}"]
        if self.before is not None:
            active = [*filter(self.brokers.is_active, self.before.replicas)]
            lines.append(f"before: {self.before}; active now: {active}")
        lines += [
            f"{name}: ours {self.ours.get(name)!r}, Kafka's {self.theirs.get(name)!r}"
            for name in sorted(self.fields)
        ]
        return "\n    ".join(lines)


class Comparison:
    def __init__(self, ours: Side, theirs: Side) -> None:
        self.ours, self.theirs = ours, theirs
        self.differences: list[Difference] = []
        self.requests: Counter[str] = Counter()

    @property
    def has_diverged(self) -> bool:
        """Whether more than partitions differ. All later differences could be consequences."""
        return any(not isinstance(one.subject, Key) for one in self.differences)

    async def send(self, request: Request, *arguments: Any) -> None:
        """A topic with a difference is deleted, so that every difference begins with equal partitions."""
        before, brokers_before = self.ours.partitions, self.ours.image.cluster
        ours, theirs = await self._outcomes(request, arguments)
        if any(one.get("response.error_code") is ErrorCode.unknown_server_error for one in theirs.values()):
            raise KafkaFailed(f"{request.__name__}{arguments}")
        self.requests[request.__name__] += 1
        found = [
            Difference(
                request=request.__name__,
                arguments=arguments,
                subject=subject,
                before=before.get(subject),
                brokers_before=brokers_before,
                brokers=self.ours.image.cluster,
                ours=ours.get(subject, {}),
                theirs=theirs.get(subject, {}),
            )
            for subject in ours | theirs
            if ours.get(subject) != theirs.get(subject)
        ]
        self.differences += found
        for name in sorted({one.subject.topic for one in found if isinstance(one.subject, Key)}):
            await self._outcomes(Side.delete_topic, (name,))

    async def _outcomes(self, request: Request, arguments: tuple[Any, ...]) -> tuple[Subjects, Subjects]:
        outcomes: dict[Side, Subjects] = {}

        async def ask(side: Side) -> None:
            response = await request(side, *arguments)
            await side.catch_up()
            outcome = outcomes[side] = side.state()
            for subject, fields in response.items():
                outcome.setdefault(subject, {}).update(
                    {f"response.{name}": one for name, one in fields.items()}
                )

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask, self.ours)
            nursery.start_soon(ask, self.theirs)
        return outcomes[self.ours], outcomes[self.theirs]
