"""Why a cluster's log cannot be read. The commands and the feed each add a remedy in their own terms."""

from quorate.metadata.ids import Offset


class LogRefused(Exception):
    """The cluster has responded, and this client cannot read on."""

    def __init__(self, what: str, *, why: str, where: str | None = None) -> None:
        super().__init__(what)
        self.what = what
        self.why = why
        self.where = where


class NoQuorum(LogRefused):
    """The servers are brokers in ZooKeeper mode."""

    def __init__(self, where: str, controller_id: int | None) -> None:
        controller = (
            "there is none at the moment" if controller_id is None else f"it is broker {controller_id}"
        )
        super().__init__(
            "This cluster has no quorum: its metadata is in ZooKeeper.",
            where=where,
            why=f"in ZooKeeper mode one of the brokers is the controller; {controller}",
        )


class NotAuthorized(LogRefused):
    def __init__(self, where: str) -> None:
        super().__init__(
            "This client may not read the metadata log (CLUSTER_AUTHORIZATION_FAILED).",
            where=where,
            why="its principal needs DESCRIBE and CLUSTER_ACTION on the cluster, as a broker does",
        )


class LeaderUnlisted(LogRefused):
    """Kafka's controllers report their addresses only since release 3.9."""

    def __init__(self, leader_id: int) -> None:
        super().__init__(
            "The leader is unreachable.",
            why=f"controller {leader_id} is the leader, and its address is unknown",
        )


class LogDiverges(LogRefused):
    """Only committed records were read, so the leader has another history."""

    def __init__(self, offset: Offset) -> None:
        super().__init__("The log diverges from what was read before.", why=f"it diverges at offset {offset}")
