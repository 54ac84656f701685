"""The steps of an operator, as values."""

import enum
from typing import Final

import attrs

VOTERS: Final = (1, 2, 3)
FIRST_BROKER: Final = 101
AUTHORITIES: Final = "ABC"
"""A letter stands for a CA, and a string for a truststore. The first CA is A. C has its name, and another key."""


class Role(enum.Enum):
    """A voter that is chosen when the step runs."""

    LEADER = "the leader"
    FIRST_FOLLOWER = "the first follower"
    SECOND_FOLLOWER = "the second follower"

    def __str__(self) -> str:
        return self.value


type Target = int | Role


class Part(enum.Enum):
    """A file that a start does not need, because a later snapshot replaces it."""

    SNAPSHOT = "an older snapshot"
    SEGMENT = "a segment before the newest snapshot"


class Manner(enum.Enum):
    """What the operator does with the answer of `ok-to-stop`."""

    WAITS = "waits for the yes that a correct sequence must get"
    OBEYS = "skips the restart without a yes"
    INSISTS = "restarts it whatever the answer"


@attrs.frozen(kw_only=True)
class Edit:
    """A change of a node's files. None keeps a value."""

    trusts: str | None = None
    issuer: str | None = None
    """The CA of a new certificate."""
    moves: bool = False
    """Whether the voter gets a new port."""
    lists: tuple[int, ...] | None = None
    """The voters whose current addresses the broker lists. An unused port stands in for each of the others."""

    def __str__(self) -> str:
        changes = attrs.asdict(self, filter=lambda _, value: bool(value))
        return ", ".join(f"{name}={value}" for name, value in changes.items()) or "no edit"


@attrs.frozen
class Reload:
    """Replaces a store of a running controller. A broker's files change only in a `Restart`."""

    node: Target
    edit: Edit

    def __str__(self) -> str:
        return f"reload {self.node}: {self.edit}"


@attrs.frozen
class Restart:
    """Asks `ok-to-stop`, shuts the node down gracefully, edits its files, and starts it."""

    node: Target
    edit: Edit = Edit()
    manner: Manner = Manner.WAITS

    def __str__(self) -> str:
        return f"restart {self.node}: {self.edit} ({self.manner.name.lower()})"


@attrs.frozen
class MoveLeader:
    """Runs `move-leader --wait`."""

    node: Target
    must_succeed: bool = True

    def __str__(self) -> str:
        return f"move the leadership to {self.node}"


@attrs.frozen
class Damage:
    """Flips a bit in an old file of a running node. `position` chooses the file and the bit, from 0 to 1."""

    node: int
    part: Part
    position: float

    def __str__(self) -> str:
        return f"damage {self.part.value} of {self.node}"


@attrs.frozen
class Health:
    """Runs `cluster health`, and kills the leader if that passes."""

    must_pass: bool = False
    through_broker: bool = False

    def __str__(self) -> str:
        return f"health{' must pass' * self.must_pass}{' through a broker' * self.through_broker}"


type Step = Reload | Restart | MoveLeader | Damage | Health


@attrs.frozen(kw_only=True)
class History:
    """A cluster, and what its operator does."""

    seed: int
    brokers: tuple[int, ...]
    shares_address: bool
    """Whether all connections come from one IP address, as behind NAT."""
    sequences: tuple[str, ...]
    """The names of the sequences that the steps consist of."""
    steps: tuple[Step, ...]
    correct_steps: int
    """How many of the first steps form a correct sequence."""

    @property
    def has_damage(self) -> bool:
        return any(isinstance(step, Damage) for step in self.steps)
