"""The leader's admission of a voter that returns to Kafka, and the same check on a stopped voter's log."""

import attrs
import pytest

from quorate.controller.handlers.unfinished_jobs import brokers_with_unfinished_jobs
from quorate.controller.mixed.voter_admission import VoterAdmission
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import brokers
from quorate.metadata.records.features import RETURNING_TO_KAFKA, kafka_levels
from tests.controller.cluster_state import incarnation
from tests.controller.mixed_controller import (
    QUORATE_FETCHES,
    controller,
    images_until_idle,
    let_session_expire,
)
from tests.controller.stepped_controller import OTHER


def hand_back(level=25):
    features = tuple(
        brokers.Feature(name=name, min_supported_version=0, max_supported_version=highest)
        for name, highest in (kafka_levels(level) | {RETURNING_TO_KAFKA: 1}).items()
    )
    return brokers.ControllerRegistrationRequest(
        controller_id=OTHER, incarnation_id=incarnation(OTHER), features=features
    )


def test_the_repeated_registration_waits_for_running_jobs():
    node = controller(QUORATE_FETCHES)
    admission = VoterAdmission(node.controller)
    let_session_expire(node)
    node.turn()

    assert admission.on_hand_back(hand_back()) is None
    node.submit(hand_back())
    while OTHER not in node.controller.newest_image.cluster.registered_controllers:
        node.turn()
        node.commit(len(node.log) - node.committed)
    assert admission.on_hand_back(hand_back()).code is ErrorCode.request_timed_out
    images_until_idle(node)
    assert admission.on_hand_back(hand_back()) is None


def test_no_job_begins_after_the_registration_although_the_voter_has_fetched_as_quorate():
    node = controller(QUORATE_FETCHES)
    node.call(hand_back())
    let_session_expire(node)

    fenced = [image for image in images_until_idle(node) if image.cluster.broker(1).fenced]

    assert fenced
    assert not any(map(brokers_with_unfinished_jobs, fenced))


def test_the_leader_rejects_a_release_that_lacks_a_finalized_level():
    admission = VoterAdmission(controller(QUORATE_FETCHES).controller)
    assert "metadata.version 25" in admission.on_hand_back(hand_back(21)).message


@pytest.mark.parametrize("keeps_eligible", [False, True])
@pytest.mark.parametrize("job", ["fence", "unfence", "failed directory"])
def test_a_log_shows_a_job_until_its_last_batch(job, keeps_eligible):
    node = controller(QUORATE_FETCHES, keeps_eligible=keeps_eligible)
    if job == "failed directory":
        directory = node.controller.committed_image.topics.table.partition(1).directory(1)
        node.submit(attrs.evolve(node.heartbeat(1), offline_log_dirs=(directory,)))
    else:
        let_session_expire(node)
    if job == "unfence":
        images_until_idle(node)
        node.submit(node.heartbeat(1))

    assert [*map(brokers_with_unfinished_jobs, images_until_idle(node)[-2:])] == [[1], []]
