"""Serves MoveLeader: adds the controller's conditions to those of Raft's handover, and begins the move (pure)."""

from quorate.controller.config import ControllerConfig
from quorate.controller.engine.active import ActiveController
from quorate.controller.handlers.migration_guard import is_migrating
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import Epoch, NodeId
from quorate.metadata.protocol.leader_move import MAX_VALID_MS, MoveLeaderRequest
from quorate.raft.replica import Replica


def move_leader(
    request: MoveLeaderRequest,
    node: Replica,
    active: ActiveController,
    config: ControllerConfig,
    *,
    follows_kafka: bool,
) -> None:
    """Begins the move, unless the request only validates it.

    Raises:
        RequestRejected: nothing has changed. After REQUEST_TIMED_OUT, the client may ask again.
    """
    epoch, target = Epoch(request.leader_epoch), NodeId(request.target_id)
    name = f"controller {node.id}"
    if request.cluster_id not in (None, node.config.cluster_id):
        why = f"{name} belongs to cluster {node.config.cluster_id}"
        raise RequestRejected(ErrorCode.inconsistent_cluster_id, why)
    if (rejection := node.move_rejection(epoch, target)) is not None:
        raise rejection
    if target == node.id and (obstacle := _obstacle_to_serving(node, active, config)) is not None:
        raise RequestRejected(ErrorCode.invalid_request, f"{name} {obstacle}")
    if request.validate_only:
        return
    valid_ms = min(request.expires_ms - node.wall_ms(), MAX_VALID_MS)
    if valid_ms <= 0:
        raise RequestRejected(ErrorCode.request_timed_out, f"the request had expired when it reached {name}")
    if not node.leads and not follows_kafka:
        why = f"{name} does not know its leader as a Kafka controller; a Quorate leader must hand over itself"
        raise RequestRejected(ErrorCode.request_timed_out, why)
    # Wait for unfinished partition jobs, because a Kafka successor would not finish them. A new leader discovers the
    # jobs of its predecessor only in its first turn, so wait for that too.
    if node.leads and not node.declines_to_serve and not active.is_settled:
        raise RequestRejected(ErrorCode.request_timed_out, f"{name} is still changing partitions")
    node.move_leader(epoch, target, valid_ms)


def _obstacle_to_serving(node: Replica, active: ActiveController, config: ControllerConfig) -> str | None:
    if node.replay_problem is not None:
        return f"cannot replay the log: {node.replay_problem}"
    if node.is_stalled:
        return "has a stalled disk"
    if node.is_left_behind:
        return "lags behind the leader"
    if is_migrating(active.committed_image) and not config.migration_enabled:
        return "would resign, because it lacks zookeeper.metadata.migration.enable"
    return None
