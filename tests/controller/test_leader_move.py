"""The controller's own conditions for a move of the leadership. Raft's are in tests/raft/core/test_leader_move.py."""

from types import SimpleNamespace

import attrs
import pytest

from quorate.controller.leader_move import move_leader
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.leader_move import MoveLeaderRequest
from quorate.metadata.records import MigrationState
from tests.controller.cluster_state import config
from tests.controller.mixed_controller import (
    KAFKA_FETCHES,
    QUORATE_FETCHES,
    controller,
    images_until_idle,
    let_session_expire,
)
from tests.controller.server_rig import FakeBackend, Sent, serving

NOW_MS = 1_000_000
REQUEST = MoveLeaderRequest(leader_epoch=4, target_id=2, expires_ms=NOW_MS + 3_000)


@attrs.define
class FakeReplica:
    """A replica whose Raft core accepts every move."""

    id: int = 1
    leads: bool = True
    declines_to_serve: bool = False
    replay_problem: str | None = None
    is_stalled: bool = False
    is_left_behind: bool = False
    moves: list = attrs.Factory(list)
    config = SimpleNamespace(cluster_id="c")

    def wall_ms(self):
        return NOW_MS

    def move_rejection(self, epoch, target):
        return None

    def move_leader(self, *move):
        self.moves.append(move)


def moves_of(replica, active, request=REQUEST, **settings):
    move_leader(request, replica, active, config(**settings), follows_kafka=True)
    return replica.moves


@pytest.mark.parametrize("fetchers", [QUORATE_FETCHES, KAFKA_FETCHES], ids=["job", "operation in steps"])
def test_a_leader_first_finishes_its_changes_of_partitions(fetchers):
    node = controller(fetchers)
    let_session_expire(node)
    node.turn()

    with pytest.raises(RequestRejected, match="still changing partitions") as rejected:
        moves_of(FakeReplica(), node.controller)
    assert rejected.value.code is ErrorCode.request_timed_out

    images_until_idle(node)
    assert moves_of(FakeReplica(), node.controller) == [(4, 2, 3_000)]


def test_a_new_leader_waits_until_it_is_active_unless_it_declines_to_serve():
    inactive = SimpleNamespace(is_settled=False)

    with pytest.raises(RequestRejected):
        moves_of(FakeReplica(), inactive)
    assert moves_of(FakeReplica(declines_to_serve=True), inactive)


def test_a_request_is_valid_for_five_seconds_at_most():
    request = attrs.evolve(REQUEST, expires_ms=2**62)

    assert moves_of(FakeReplica(), controller().controller, request) == [(4, 2, 5_000)]


@pytest.mark.parametrize(
    ("state", "why"),
    [
        ({"replay_problem": "unknown record"}, "cannot replay the log"),
        ({"is_stalled": True}, "has a stalled disk"),
        ({"is_left_behind": True}, "lags behind"),
    ],
)
def test_a_target_that_could_not_serve_fails_the_validation(state, why):
    request = attrs.evolve(REQUEST, validate_only=True)

    with pytest.raises(RequestRejected, match=why):
        moves_of(FakeReplica(id=2, leads=False, **state), controller().controller, request)


def test_during_a_migration_only_a_target_with_the_migration_flag_stands():
    image = attrs.evolve(MetadataImage.EMPTY, migration=MigrationState.MIGRATION)
    active, target = SimpleNamespace(committed_image=image), FakeReplica(id=2, leads=False)

    with pytest.raises(RequestRejected, match="would resign"):
        moves_of(target, active)
    assert moves_of(target, active, migration_enabled=True)


def test_the_request_needs_a_permission_even_for_a_validation():
    sent = Sent(attrs.evolve(REQUEST, validate_only=True), principal="User:denied")
    serving(FakeBackend()).handle(sent.call)

    assert sent.response.error_code is ErrorCode.cluster_authorization_failed
