"""The errors that explain why a cluster's metadata log cannot be read."""

from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import Offset


class LogRefused(ExplainedError):
    """The base class for errors where the cluster responds, but this client cannot read the log."""


class NoQuorum(LogRefused):
    """The servers are brokers in ZooKeeper mode."""

    library_remedy = "migrate the cluster to a quorum of controllers"

    def __init__(self, where: str, controller_id: int | None) -> None:
        controller = (
            "there is none at the moment" if controller_id is None else f"it is broker {controller_id}"
        )
        super().__init__(
            "This cluster has no quorum: its metadata is in ZooKeeper.",
            where=where,
            why=f"in ZooKeeper mode one of the brokers is the controller; {controller}",
            remedy="see `quorate brokers list`. For the quorum of a migration, name one of its controllers with "
            "--bootstrap",
        )


class NotAuthorized(LogRefused):
    """The client's principal is not allowed to read the metadata log."""

    is_denial = True
    library_remedy = "have an administrator allow this client's principal these two operations"

    def __init__(self, where: str) -> None:
        super().__init__(
            "This client may not read the metadata log (CLUSTER_AUTHORIZATION_FAILED).",
            where=where,
            why="its principal needs DESCRIBE and CLUSTER_ACTION on the cluster, as a broker does",
            remedy="read a node's files with --directory, or have an administrator run\n"
            "`quorate acls add --allow-principal User:NAME --cluster --operation Describe --operation ClusterAction`",
        )


class LeaderAddressUnknown(LogRefused):
    """The leader's address is unknown. Kafka controllers report their addresses only since release 3.9."""

    library_remedy = "upgrade the Kafka controllers to release 3.9 or later"

    def __init__(self, leader_id: int) -> None:
        super().__init__(
            "The leader is unreachable.",
            why=f"controller {leader_id} is the leader, and its address is unknown",
            remedy="Kafka reports the address since release 3.9; "
            "with older releases, read a node's files with --directory",
        )


class LogDiverges(LogRefused):
    """The leader's log diverges from the committed records that were read, so it has a different history."""

    def __init__(self, offset: Offset) -> None:
        super().__init__(
            "The log diverges from what was read before.",
            why=f"it diverges at offset {offset}",
            remedy="read the metadata log again from the beginning",
        )
