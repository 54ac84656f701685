"""Decides when a long-running client switches to another cluster that has taken over its addresses (pure).

Any response from its own cluster prevents the switch, even from a node that knows no leader. An unresponsive
address may belong to a restarting node, so the client waits longer for it, and switches back if its original
cluster later responds there.
"""

from collections.abc import Collection
from typing import Final

from quorate.network.addresses import Address

REPLACED_WAIT_S: Final = 3.0
"""How long the client waits before it switches to a cluster that responds at every bootstrap address."""
UNRESPONSIVE_WAIT_S: Final = 30.0


class OwnCluster:
    """Tracks which cluster a client belongs to, from the outcome of each request for the cluster's description."""

    def __init__(self, cluster_id: str, bootstrap: Collection[Address]) -> None:
        self.id = cluster_id
        self.previous_cluster: tuple[str, list[Address]] | None = None
        """The id of the previous cluster, and the bootstrap addresses that were unresponsive when the client left
        it.
        """
        self._bootstrap: Final = bootstrap
        self._foreign_addresses: Final[set[Address]] = set()
        self._tried: Final[set[Address]] = set()
        self._other_cluster_seen_s: float | None = None

    @property
    def has_seen_other_cluster(self) -> bool:
        """Whether another cluster has responded since the client's own cluster last did."""
        return self._other_cluster_seen_s is not None

    def on_silence(self, address: Address) -> None:
        if self.has_seen_other_cluster:
            self._tried.add(address)

    def on_response(
        self, address: Address, cluster_id: str, known_addresses: Collection[Address], now_s: float
    ) -> None:
        """Records a node's cluster id. Afterwards `id` equals it, unless the client must skip this node."""
        if cluster_id != self.id:
            self._foreign_addresses.add(address)
            self._tried.add(address)
            if self._other_cluster_seen_s is None:
                self._other_cluster_seen_s = now_s
            unresponsive = [server for server in self._bootstrap if server not in self._foreign_addresses]
            wait_s = UNRESPONSIVE_WAIT_S if unresponsive else REPLACED_WAIT_S
            if now_s - self._other_cluster_seen_s < wait_s or not self._tried.issuperset(known_addresses):
                return
            self.previous_cluster = (self.id, unresponsive)
            self.id = cluster_id
        self._other_cluster_seen_s = None
        self._foreign_addresses.clear()
        self._tried.clear()
