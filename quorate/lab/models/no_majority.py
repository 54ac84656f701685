"""Defines the lab model that runs and displays a primary-backup cluster (`protocols.primary_backup`). Lessons use
it to show how replication without a majority rule loses acknowledged writes.
"""

from collections.abc import Sequence

from quorate.lab.models.cluster import Host
from quorate.lab.models.replicated_log import ReplicatedLog
from quorate.lab.protocols.primary_backup import Copy, Server
from quorate.lab.protocols.process import Effects
from quorate.lab.scene import Entry, MessageKind, NodeView
from quorate.metadata.ids import NodeId


class NoMajority(ReplicatedLog[Server]):
    """A primary-backup cluster. Its first node promotes itself after one second."""

    committed_name = "acknowledged"

    def boot(self, node_id: NodeId, disk: Sequence[object]) -> Server:
        return Server(node_id, self.ids, disk, self.schedule.now_ms)

    def observe(self, host: Host[Server], effects: Effects) -> None:
        self.acknowledged += [value for value in effects.results if isinstance(value, str)]

    def leaders(self) -> list[str]:
        return [host.name for host in self.hosts if host.process.leads]

    def applied(self, host: Host[Server]) -> list[str]:
        return host.process.log

    def stored(self, host: Host[Server]) -> list[str]:
        return host.process.log

    def label(self, message: object) -> tuple[str, MessageKind]:
        return (f"Copy {message.value}", "data") if isinstance(message, Copy) else ("Heartbeat", "heartbeat")

    def view(self, host: Host[Server]) -> NodeView:
        server = host.process
        log = tuple(Entry(value, state="committed") for value in server.log)
        if server.leads:
            return NodeView(host.name, "leader", "leader", note="It acknowledges every write alone.", log=log)
        note = f"It follows {self.hosts[server.leader - 1].name}." if server.leader else "It knows no leader."
        return NodeView(host.name, "follower", note=note, log=log)
