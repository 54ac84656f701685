"""Collects a node's sources of metrics and its health checks, and serves them (shell)."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import structlog
import trio

from quorate.metadata.image.image import MetadataImage
from quorate.raft.node import RaftNode
from quorate.server.metrics.certificate_metrics import HasCertificates, certificate_samples
from quorate.server.metrics.endpoint import MetricsServer
from quorate.server.metrics.families import Sampler
from quorate.server.metrics.health import Checks, shutdown_check
from quorate.server.metrics.image_metrics import image_samples
from quorate.server.metrics.node_metrics import CountedListener, listener_samples, node_samples
from quorate.server.metrics.page import CONTENT_TYPE, registry_of, render
from quorate.server.metrics.process_metrics import LoopLag, ProcessMetrics
from quorate.server.startup import BoundMetrics

_log = structlog.get_logger("metrics")


async def serve_metrics(
    bound: BoundMetrics,
    *,
    node: RaftNode | None = None,
    image: Callable[[], MetadataImage | None],
    listeners: Callable[[], Sequence[CountedListener]],
    certificates: HasCertificates,
    role_metrics: Sampler,
    readiness: Callable[[], Checks],
    stop: trio.Event,
    render_more: Callable[[], Awaitable[bytes]] | None = None,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serves metrics and health probes until cancelled.

    `node` is None in ZooKeeper mode. `image` returns None while the node has no image.
    """
    lag = LoopLag()
    registry = registry_of(
        [
            ProcessMetrics(lag).samples,
            *(() if node is None else (partial(node_samples, node),)),
            lambda: () if (current := image()) is None else image_samples(current),
            role_metrics,
            partial(certificate_samples, certificates),
            lambda: listener_samples([*listeners(), endpoint]),
        ]
    )
    endpoint: MetricsServer = MetricsServer(
        partial(render, registry),
        readiness=lambda: {**readiness(), **shutdown_check(stopping=stop.is_set())},
        content_type=CONTENT_TYPE,
        render_more=render_more,
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(lag.run)
        await nursery.start(endpoint.serve, bound.sources)
        _log.info("serving metrics", at=f"http://{bound.address}/metrics")
        task_status.started()
