"""Two processes with one broker id, and a restarted process: which one is accepted, and what is logged."""

import attrs

from quorate.metadata.errors import ErrorCode
from tests.controller.cluster_state import SESSION_MS
from tests.controller.stepped_controller import SteppedController, registration

HEARTBEAT_MS = 2_000


@attrs.define
class Process:
    """A broker's process. All of them have the same id and copies of the same directories."""

    node: SteppedController
    life: int
    host: str = "here"
    epoch: int = -1
    connected: bool = True

    def registers(self) -> bool:
        response = self.node.call(registration(1, self.life, self.host), connected=lambda: self.connected)
        if response.error_code is ErrorCode.none:
            self.epoch = response.broker_epoch
            return True
        assert response.error_code is ErrorCode.duplicate_broker_registration
        return False

    def beats(self) -> bool:
        """Whether it is still the broker."""
        response = self.node.call(
            self.node.heartbeat(1, broker_epoch=self.epoch), connected=lambda: self.connected
        )
        assert response.error_code in (ErrorCode.none, ErrorCode.stale_broker_epoch)
        return response.error_code is ErrorCode.none


def two(*, first_registers: bool = True) -> tuple[SteppedController, Process, Process]:
    node = SteppedController().lead()
    first, second = Process(node, 0), Process(node, 1)
    if first_registers:
        assert first.registers()
        assert first.beats()
    return node, first, second


def warnings(node: SteppedController) -> list[str]:
    return [text for effects in node.effects for text in effects.warnings]


def test_killed_broker_registers_again_at_once() -> None:
    node, first, second = two()

    first.connected = False

    assert second.registers()
    assert second.beats()
    assert warnings(node) == []


def test_restarted_broker_registers_after_a_late_heartbeat_of_its_previous_process() -> None:
    _, first, second = two()
    assert not second.registers()
    assert first.beats()

    first.connected = False

    assert second.registers()


def test_clone_cannot_replace_a_live_broker() -> None:
    node, first, clone = two()
    clone.host = "there"
    for _ in range(35):
        assert not clone.registers()
        assert first.beats()
        node.pass_time(HEARTBEAT_MS)

    first.connected = False  # a short network failure
    assert not clone.registers()
    assert Process(node, 2).registers(), "the first one was killed, and is back"

    told = warnings(node)
    assert len(told) == 3, "each of two sentences, and the second again after a minute"
    assert all("PLAINTEXT://here:9092" in text and "PLAINTEXT://there:9092" in text for text in told)
    assert "copies of the same directories" in told[-1]


def test_clone_with_the_same_address_waits_for_the_session_to_expire() -> None:
    node, first, clone = two()
    for _ in range(3):
        assert not clone.registers()
        assert first.beats()
    assert node.controller.refused_brokers[1].count("is rejected") == 1

    first.connected = False
    assert not clone.registers()
    node.pass_time(SESSION_MS)
    assert clone.registers()
    assert node.controller.refused_brokers == {}


def test_second_of_two_starting_processes_is_rejected() -> None:
    """Both are fenced until one has caught up."""
    _, first, clone = two(first_registers=False)
    assert first.registers()

    assert not clone.registers()
    assert first.beats()


def test_paused_broker_cannot_regain_its_id_after_it_was_replaced() -> None:
    node, first, second = two()
    assert not second.registers()
    node.pass_time(SESSION_MS)
    assert second.registers()
    assert node.controller.refused_brokers == {}

    assert not first.beats()
    assert not first.registers()
    assert second.beats()

    assert "was broker 1 until its session expired" in warnings(node)[1]
    assert "10.0.0.7" in warnings(node)[1]


def test_repeated_registration_keeps_the_broker_epoch() -> None:
    _, first, second = two(first_registers=False)
    assert first.registers()
    epoch = first.epoch
    assert first.registers()
    assert first.epoch == epoch

    first.connected = False

    assert second.registers()


def test_new_controller_rejects_a_clone_until_the_broker_has_connected_and_disconnected() -> None:
    node, first, clone = two()
    node.lose_leadership(epoch=2)
    node.lead(epoch=3)

    assert not clone.registers()
    assert first.beats()
    assert not clone.registers()
    first.connected = False
    assert clone.registers()


def test_broker_killed_with_the_controller_registers_after_one_session_timeout() -> None:
    node, _, second = two()
    node.lose_leadership(epoch=2)
    node.lead(epoch=3)

    assert not second.registers()
    node.pass_time(SESSION_MS)
    assert second.registers()
