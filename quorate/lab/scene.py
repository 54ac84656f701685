"""Defines the data classes that the lab's web page draws: nodes, log entries, messages, tables and narration of a
simulated system. All strings are rendered as plain text.
"""

from typing import Literal

import attrs

Status = Literal["up", "paused", "down"]
Look = Literal["plain", "leader", "candidate", "observer", "client"]
Durability = Literal["memory", "disk", "committed"]
Tone = Literal["plain", "good", "bad"]
MessageKind = Literal["vote", "announce", "data", "client", "heartbeat"]


@attrs.frozen(cache_hash=True)
class Entry:
    """One cell of a node's log or storage."""

    text: str
    epoch: int = 0
    """An epoch, ballot or version. It selects the colour and is printed in the corner, unless it is 0."""
    state: Durability = "disk"
    mark: str = ""
    """What the corner shows instead of `epoch`, such as the ballot 1.2."""


@attrs.frozen
class NodeView:
    """One node at one moment."""

    name: str
    """The node's name, which has at most six characters and is unique in the scene."""
    role: str = ""
    look: Look = "plain"
    status: Status = "up"
    badge: str = ""
    """A few characters beside the role, such as "epoch 3"."""
    note: str = ""
    """One sentence on the node's situation, such as why it cannot lead."""
    facts: tuple[tuple[str, str], ...] = ()
    """Labels and values, shown when the node is selected."""
    log: tuple[Entry, ...] | None = None
    timer: tuple[int, int] | None = None
    """When a timeout began and when it expires, in simulated milliseconds."""
    at: tuple[float, float] | None = None
    """The node's position, from (0, 0) at the top left to (1, 1). Nodes without a position form a ring."""


@attrs.frozen
class Table:
    """Figures or states in rows."""

    title: str
    columns: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    note: str = ""
    tones: tuple[Tone, ...] = ()
    """One for each row, or none."""


@attrs.frozen
class Scene:
    """A whole model at one moment."""

    nodes: tuple[NodeView, ...]
    summary: str = ""
    """One or two sentences that say what the picture shows."""
    tone: Tone = "plain"
    cut: tuple[str, ...] = ()
    """The nodes on one side of a cut through the network."""
    arrows: tuple[tuple[str, str], ...] = ()
    """Lasting relations from one node to another, such as watches."""
    tables: tuple[Table, ...] = ()
    links: tuple[tuple[str, str], ...] | None = None
    """The pairs of nodes that exchange messages. None: all pairs."""
    headings: tuple[str, ...] = ()
    """Titles over equal columns of the picture."""


@attrs.define
class Message:
    """A message on its way. A model may set `lost` at any time after it was sent."""

    source: str
    target: str
    label: str
    kind: MessageKind
    sent_ms: int
    arrives_ms: int
    lost: bool = False


@attrs.frozen
class Outcome:
    """The result of a click so far."""

    text: str
    tone: Tone = "plain"


@attrs.frozen
class Line:
    """One sentence of the narration."""

    at_ms: int
    node: str
    text: str
    tone: Tone = "plain"
