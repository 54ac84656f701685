"""A broker with an authorizer, and images that grant chosen rights."""

from collections.abc import Iterable
from typing import Any

import attrs

from quorate.broker.server import BrokerServer
from quorate.metadata.acls.permissions import Permission
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.queries.read_scheduler import ReadScheduler
from tests.broker.server_rig import CONFIG, QUORUM
from tests.controller.server_rig import Sent
from tests.network.security.cases import SECRET
from tests.network.security.rights import ALICE, Right, acl_records
from tests.server.queries.small_clusters import Broker, Cluster, Partition

GUARDED = attrs.evolve(CONFIG, authorizer_class=STANDARD_AUTHORIZER, super_users=frozenset({"User:node"}))
CLUSTER = Cluster(
    brokers={1: Broker(listeners={"CONTROLLER": 9092})},  # the listener of the calls below
    topics={SECRET: (Partition(replicas=(1,), isr=(1,), leader=1),)},
)


def with_rights(
    base: MetadataImage, rights: Iterable[Right], permission: Permission = Permission.ALLOW
) -> MetadataImage:
    delta = MetadataDelta(base)
    delta.replay_all(list(acl_records(rights, permission=permission)))
    return delta.apply(Provenance(offset=base.offset + 1, epoch=1, append_time_ms=0))


class AuthorizingBroker:
    """A broker with an authorizer; it only records what is forwarded."""

    def __init__(self, *rights: Right, published: bool = True, **settings: Any) -> None:
        self.image = with_rights(CLUSTER.image(), rights)
        self.forwarded: list[Any] = []
        self.repeated: list[Any] = []
        forwarder: Any = self
        self.server = BrokerServer(
            config=attrs.evolve(GUARDED, **settings),
            cluster_id="a-cluster",
            image=lambda: self.image if published else MetadataImage.EMPTY,
            published=lambda: self.image if published else None,
            forwarder=forwarder,
            scheduler=ReadScheduler(),
            kraft_version=lambda: 1,
            quorum=lambda: QUORUM,
            controller_versions=lambda: None,
            repeat_lookup=lambda _listener, redirect: self.repeated.append(redirect),
        )

    def forward(self, call: Any) -> None:
        self.forwarded.append(call)

    def ask(self, request: Any, principal: str = ALICE, version: int | None = None) -> Sent:
        sent = Sent(request, version, principal=principal)
        self.server.handle(sent.call)
        return sent
