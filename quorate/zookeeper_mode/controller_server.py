"""Serves forwarded read requests at the controller in ZooKeeper mode, auto-creates missing topics, and prepares
write requests for the controller's state machine (shell).

Brokers have no image, and forward all requests in Envelopes (`request.ForwardingBroker`). Writes go to the state
machine in `core`. Reads are served from its image on behalf of the forwarding broker. The caller must first confirm
that the local broker is still the controller: this module does not check that.
"""

from collections.abc import Callable, Mapping
from typing import Final

import attrs
import structlog

from quorate.controller.engine.requests import DEFAULT_TIMEOUT_MS, PendingRequest, timeout_ms
from quorate.controller.handlers.context import NEWEST_API_VERSION
from quorate.metadata.clock import now_ms
from quorate.metadata.configs.keys import ConfigKey
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from quorate.network.call import Call
from quorate.server.access.hook import AuthorizerHook
from quorate.server.access.request_authorizer import RequestAuthorizer
from quorate.server.queries.configs import DescribingNode
from quorate.server.queries.image_reads import ImageReads, ReadContext
from quorate.server.queries.read_scheduler import ReadScheduler
from quorate.server.queries.viewpoint import AtBroker
from quorate.zookeeper_mode.controller_config import ZooKeeperControllerConfig
from quorate.zookeeper_mode.core import WRITE_REQUESTS

MAX_AUTO_CREATIONS: Final = 100
"""The most concurrent topic auto-creations. Further ones are skipped, and the client retries."""

Submit = Callable[[PendingRequest], None]

_log = structlog.get_logger("controller")


class ZooKeeperControllerServer:
    """Serves forwarded reads, and prepares forwarded writes for the state machine. The caller decides when a request
    may be served.
    """

    def __init__(
        self,
        *,
        config: ZooKeeperControllerConfig,
        cluster_id: str,
        image: Callable[[], MetadataImage | None],
        scheduler: ReadScheduler,
        own_keys: Mapping[str, ConfigKey],
        hook: AuthorizerHook | None,
    ) -> None:
        """`image`: None unless the local broker is the controller. `own_keys`: configs that Kafka does not have."""
        self.authorizer: Final = RequestAuthorizer(
            config.authorizer,
            image,
            at_controller=False,
            hook=hook,
        )
        self._config = config
        self._cluster_id = cluster_id
        self._creating: set[str] = set()
        self._reads = ImageReads(
            ReadContext(
                authorizer=self.authorizer,
                viewpoint=self._viewpoint,
                describing=DescribingNode(node_id=config.node_id, static=config.static, own_keys=own_keys),
                token_secret=config.delegation_token_secret_key,
                creates_topics=config.auto_create_topics_enable,
            ),
            scheduler,
        )
        kinds = (*WRITE_REQUESTS, *self._reads.kinds)
        self.serves: Final = frozenset(kind.api_key for kind in kinds)  # type: ignore[attr-defined]

    def is_change(self, call: Call) -> bool:
        return type(call.request) in WRITE_REQUESTS

    def pending(self, call: Call) -> PendingRequest:
        """Wraps a write request for the state machine, which sends its response to `call`."""
        return PendingRequest(
            request=call.request,
            token=call,
            deadline_ms=now_ms() + timeout_ms(call.request),
            api_version=call.api_version,
            principal=call.principal,
            by_token=call.by_token,
            client_id=call.client_id,
            client_host=call.client_host,
            permits=self.authorizer.permits(call),
            size_bytes=len(call.frame),
            elements=call.elements,
        )

    def read(self, call: Call, image: MetadataImage, submit: Submit) -> None:
        """Responds from the image. `submit` takes the auto-creation of missing topics: the client gets
        UNKNOWN_TOPIC_OR_PARTITION, and retries."""
        self._reads.serve(call, image, lambda name: self._auto_create(name, call, submit))

    def _viewpoint(self, call: Call) -> AtBroker:
        zk_mode_broker = call.zk_mode_broker
        return AtBroker(
            cluster_id=self._cluster_id,
            node_id=self._config.node_id if zk_mode_broker is None else zk_mode_broker.broker_id,
            listener_name=call.listener_name if zk_mode_broker is None else zk_mode_broker.listener_name,
        )

    def _auto_create(self, name: str, call: Call, submit: Submit) -> None:
        if name in self._creating or len(self._creating) >= MAX_AUTO_CREATIONS:
            return
        self._creating.add(name)
        topic = CreatableTopic(
            name=name,
            num_partitions=self._config.num_partitions,
            replication_factor=self._config.default_replication_factor,
        )
        submit(
            attrs.evolve(
                self.pending(call),
                request=CreateTopicsRequest(topics=(topic,), timeout_ms=DEFAULT_TIMEOUT_MS),
                token=_AutoCreation(name, self._creating),
                deadline_ms=now_ms() + DEFAULT_TIMEOUT_MS,
                api_version=NEWEST_API_VERSION,
                size_bytes=0,
                elements=0,
            )
        )


class _AutoCreation:
    """Receives the response to an auto-creation, and logs errors: no client waits for it."""

    def __init__(self, name: str, creating: set[str]) -> None:
        self._name = name
        self._creating = creating

    def respond(self, response: CreateTopicsResponse) -> None:
        self._creating.discard(self._name)
        for topic in response.topics:
            if topic.error_code not in (ErrorCode.none, ErrorCode.topic_already_exists):
                _log.warning(
                    "auto-creation of a topic failed",
                    topic=topic.name,
                    error=topic.error_code.name.upper(),
                    why=topic.error_message,
                )
