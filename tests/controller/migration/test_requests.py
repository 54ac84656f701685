"""The requests of `quorate migrate` at the active controller: orders, rejections and the status."""

import itertools
import json
from collections.abc import Callable
from typing import Any

import attrs
import pytest
import trio
import trio.lowlevel

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.protocol.migration import (
    FINALIZE,
    ROLL_BACK,
    RUN,
    STATUS,
    WITHDRAW,
    SteerMigrationRequest,
)
from quorate.metadata.records import MigrationOrder, MigrationState
from quorate.zookeeper.kafka_znodes.nodes import decode_migration
from tests.controller.migration.rig import ATTEMPT, Migration
from tests.controller.migration.steering import (
    NEW,
    OPERATOR,
    SMALL,
    S,
    copied,
    driven,
    ready,
    rejected,
    steer,
    steering,
)
from tests.controller.stepped_controller import create


async def test_status_has_the_documented_keys(autojump_clock: object) -> None:
    made = await copied()
    reported = await steer(made, STATUS)

    assert reported.keys() == {
        "state", "since_ms", "for_seconds", "why", "waiting_for", "what_to_do", "claim", "standstill", "log",
        "zookeeper", "progress", "copied", "verified", "blockers", "warnings", "kept",
        "last_error", "controllers", "brokers",
        "problem",
    }  # fmt: skip
    assert reported["state"] == "DUAL_WRITE"
    assert reported["log"]["attempt"] == uuid_to_text(ATTEMPT)
    assert reported["copied"].keys() == {"records", "by_type", "batches", "ms", "offset", "epoch", "brokers"}
    assert reported["controllers"] == [{"id": 3000, "registered": True, "ready": True}]
    assert [one["mode"] for one in reported["brokers"]] == ["zookeeper"] * 3


@pytest.mark.parametrize("step", [STATUS, RUN, ROLL_BACK, WITHDRAW, FINALIZE])
async def test_standby_rejects_every_step_with_not_controller(step: str, autojump_clock: object) -> None:
    made = ready()
    made.view.frozen = None, made.quorum.image

    rejection = await rejected(made, step)

    assert rejection.code is ErrorCode.not_controller


async def test_run_writes_an_order_with_a_new_attempt_and_its_operator(
    autojump_clock: object,
) -> None:
    made = ready()
    reported = await steer(made, RUN, forced=True)

    order = made.quorum.image.migration_order
    assert order is not None
    assert (order.order, order.attempt, order.forced, order.operator) == (
        MigrationOrder.RUN.value, NEW, True, OPERATOR,
    )  # fmt: skip
    assert reported["log"] | {"offset": 0, "ordered_ms": 0} == {
        "migration_state": "PRE_MIGRATION", "offset": 0, "order": "RUN", "attempt": uuid_to_text(NEW),
        "ordered_by": OPERATOR, "ordered_ms": 0,
    }  # fmt: skip


async def test_a_second_run_changes_nothing(autojump_clock: object) -> None:
    made = ready()
    await steer(made, RUN)
    before = made.quorum.image
    await steer(made, RUN)
    assert made.quorum.image is before


@pytest.mark.parametrize("step", [RUN, ROLL_BACK])
async def test_validate_only_changes_nothing(step: str, autojump_clock: object) -> None:
    made = ready()
    before = made.quorum.image
    assert (await steer(made, step, validate_only=True))["log"]["order"] == "WAIT"
    assert made.quorum.image is before


async def test_run_can_be_withdrawn_only_before_the_copy(autojump_clock: object) -> None:
    made = ready()
    await steer(made, RUN)
    assert (await steer(made, WITHDRAW))["log"]["order"] == "WAIT"

    rejection = await rejected(await copied(), WITHDRAW)
    assert rejection.code is ErrorCode.invalid_request
    assert "quorate migrate rollback" in rejection.message


async def test_rollback_of_another_attempt_is_rejected(autojump_clock: object) -> None:
    rejection = await rejected(await copied(), ROLL_BACK, attempt=NEW)
    assert rejection.code is ErrorCode.invalid_request
    assert "not the current attempt" in rejection.message


async def test_completed_rollback_cannot_be_withdrawn_or_followed_by_run(autojump_clock: object) -> None:
    made = await copied()
    async with driven(made) as until:
        await steer(made, ROLL_BACK)
        await until(S.ROLLED_BACK)
        reported = await steer(made, ROLL_BACK)
        assert reported["state"] == "ROLLED_BACK"
        for step in (RUN, WITHDRAW):
            assert "cannot migrate it a second time" in (await rejected(made, step)).message


async def test_waiting_rollback_can_be_withdrawn(autojump_clock: object) -> None:
    made = await copied()
    made.quorum.register(1, migrating=False, life=1)
    async with driven(made) as until:
        await until(S.DUAL_WRITE)
        await steer(made, ROLL_BACK)
        await until(S.ROLLBACK_WAIT_FOR_BROKERS)
        assert (await steer(made, STATUS))["waiting_for"] == ["broker 1 runs in KRaft mode"]
        assert "Withdraw it first" in (await rejected(made, RUN)).message
        await steer(made, WITHDRAW)
        await until(S.DUAL_WRITE)


async def test_finalize_is_rejected_with_every_broker_in_zookeeper_mode_named(
    autojump_clock: object,
) -> None:
    made = await copied()
    async with driven(made) as until:
        await until(S.DUAL_WRITE)
        for validate_only in (True, False):
            rejection = await rejected(made, FINALIZE, validate_only=validate_only)
            assert rejection.code is ErrorCode.invalid_request
            for broker in (1, 2, 3):
                assert f"broker {broker} runs in ZooKeeper mode" in rejection.message


async def test_finalize_is_rejected_before_the_copy(autojump_clock: object) -> None:
    rejection = await rejected(ready(), FINALIZE)
    assert "not in DUAL_WRITE" in rejection.message


async def test_finalize_is_idempotent_and_forbids_a_rollback(autojump_clock: object) -> None:
    made = await copied()
    await made.restart_brokers_in_kraft_mode()
    async with driven(made) as until:
        await until(S.DUAL_WRITE)
        before = made.quorum.image
        await steer(made, FINALIZE, validate_only=True)
        assert made.quorum.image is before
        assert (await steer(made, FINALIZE))["state"] == "FINISHED"
        assert made.quorum.image.migration is MigrationState.POST_MIGRATION
        assert (await steer(made, FINALIZE))["state"] == "FINISHED"
        assert "is impossible now" in (await rejected(made, ROLL_BACK)).message


async def test_finalize_is_rejected_when_zookeeper_differs_from_the_log(autojump_clock: object) -> None:
    made = await copied()
    await made.restart_brokers_in_kraft_mode()
    async with driven(made) as until:
        await until(S.DUAL_WRITE)
        session = made.server.connect()
        await session.create("/config/users/mallory", b'{"version":1,"config":{"producer_byte_rate":"1"}}')
        with pytest.raises(RequestRejected, match="nothing was changed: both sides differ"):
            await steer(made, FINALIZE)
        assert made.quorum.image.migration is MigrationState.MIGRATION
        assert made.driver.document()["verified"]["equal"] is False


async def test_response_to_an_order_has_the_resulting_state(autojump_clock: object) -> None:
    """A rollback must not get the advice of dual write: "restart the brokers in KRaft mode"."""
    made = await copied()
    made.quorum.register(1, migrating=False, life=1)
    async with driven(made) as until:
        await until(S.DUAL_WRITE)
        reported = await steer(made, ROLL_BACK)
        assert (reported["state"], reported["waiting_for"]) == (
            "ROLLBACK_WAIT_FOR_BROKERS",
            ["broker 1 runs in KRaft mode"],
        )
        assert (await steer(made, WITHDRAW))["state"] == "DUAL_WRITE"


async def test_order_gets_a_response_even_if_the_driver_does_not_react(
    autojump_clock: object,
) -> None:
    """Here no driver runs at all."""
    made = await copied()
    reported = await steer(made, ROLL_BACK)
    assert reported["state"] == "DUAL_WRITE"
    assert "the request was accepted" in reported["what_to_do"]


async def test_finalize_succeeds_after_a_failover_while_clients_write(
    autojump_clock: object,
) -> None:
    made = await copied()
    await made.restart_brokers_in_kraft_mode()
    made.quorum.fail_over()

    async def write() -> None:
        for number in itertools.count():
            if made.quorum.image.migration is MigrationState.POST_MIGRATION:
                return
            made.quorum.call(create(f"topic-{number}"))
            await trio.lowlevel.checkpoint()

    async with driven(made), trio.open_nursery() as nursery:
        nursery.start_soon(write)
        assert made.state is not S.DUAL_WRITE
        assert (await steer(made, FINALIZE))["state"] == "FINISHED"

    note = decode_migration(made.znodes()["/migration"].data)
    assert "finished" in note.extra
    there = {path.rpartition("/")[2] for path in made.znodes() if path.startswith("/brokers/topics/")}
    written = [topic.name for topic in made.quorum.image.topics if topic.name.startswith("topic-")]
    assert set(written[:1]) <= there


async def test_finalize_reports_what_it_waits_for_and_expires_unless_repeated(
    autojump_clock: object,
) -> None:
    """A broker died in ZooKeeper mode and came back in KRaft mode: its session ends by itself."""
    made = await copied()
    await made.restart_brokers_in_kraft_mode()
    session = made.server.connect()
    async with driven(made) as until:
        await until(S.DUAL_WRITE)
        await session.create("/brokers/ids/2", b"{}", ephemeral=True)
        rejection = await rejected(made, FINALIZE)
        assert rejection.code is ErrorCode.request_timed_out
        left = "broker 2 runs in KRaft mode, and its session in ZooKeeper has not ended yet"
        assert rejection.message == f"Not finalized yet: DUAL_WRITE: {left}"
        assert (await steer(made, STATUS))["waiting_for"] == [left]

        await trio.sleep(60)
        session.close()
        await trio.sleep(60)
        assert (await steer(made, STATUS))["waiting_for"] == []
        assert made.quorum.image.migration is MigrationState.MIGRATION, "long after Ctrl-C"
        assert (await steer(made, FINALIZE))["state"] == "FINISHED"


async def test_pending_orders_are_carried_out_by_the_next_leader(autojump_clock: object) -> None:
    """The orders are not repeated, and keep their attempt and operator."""
    made = Migration(tree=SMALL)
    made.quorum.register(1, 3)

    async def outlives_its_leader(step: str, first: S, end: S, change: Callable[[], object]) -> None:
        async with driven(made) as until:
            await until(first)
            given = await steer(made, step)
            assert given["waiting_for"], "what somebody has to do"
        made.quorum.fail_over()
        async with driven(made) as until:
            await until(S(given["state"]))
            change()
            await until(end)
            now = await steer(made, STATUS)
        for key in ("attempt", "ordered_by"):
            assert now["log"][key] == given["log"][key]

    await outlives_its_leader(RUN, S.WAIT_FOR_BROKERS, S.DUAL_WRITE, lambda: made.quorum.register(2))
    made.quorum.register(1, migrating=False, life=1)

    def it_stops() -> None:
        made.quorum.call(made.quorum.node.heartbeat(1, want_fence=True))

    await outlives_its_leader(ROLL_BACK, S.DUAL_WRITE, S.ROLLED_BACK, it_stops)


async def test_pending_finalize_gets_not_controller_when_leadership_is_lost(autojump_clock: object) -> None:
    made = await copied()
    await made.restart_brokers_in_kraft_mode()
    made.replace_driver()
    async with trio.open_nursery() as nursery:

        async def ask() -> None:
            assert (await rejected(made, FINALIZE)).code is ErrorCode.not_controller

        nursery.start_soon(ask)
        await trio.sleep(1)
        nursery.start_soon(made.driver.run)
        made.view.frozen = None, made.quorum.image
        made.quorum.notify()
        await trio.sleep(1)
        nursery.cancel_scope.cancel()


async def test_dry_run_estimates_the_downtime_without_an_order(autojump_clock: object) -> None:
    made = ready()
    one = steering(made)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.run)
        await made.until(S.WAIT_FOR_ORDER, driver=made.another_driver())
        asked = SteerMigrationRequest(step=RUN, validate_only=True)
        assert json.loads((await one.steer(asked, OPERATOR)).status)["standstill"] is None
        await trio.sleep(1)
        reported = json.loads((await one.steer(SteerMigrationRequest(), OPERATOR)).status)
        nursery.cancel_scope.cancel()
    assert reported["standstill"].keys() == {"copying", "rolling_back", "ms", "why"}
    assert reported["standstill"]["copying"] >= 0
    assert reported["log"]["order"] == "WAIT"


@attrs.define
class _Call:
    """A request that waits for its response."""

    request: SteerMigrationRequest
    principal: str = OPERATOR
    outcome: Any = None
    done: trio.Event = attrs.Factory(trio.Event)

    def respond(self, response: Any) -> None:
        self.outcome = response
        self.done.set()

    def reject(self, code: ErrorCode, message: str | None = None) -> None:
        self.outcome = code
        self.done.set()


async def test_each_queued_request_gets_a_response_and_a_full_queue_rejects(autojump_clock: object) -> None:
    """A finalize that waits for ZooKeeper must not block status requests."""
    made = ready()
    one = steering(made)
    calls = [_Call(SteerMigrationRequest(step=step)) for step in (STATUS, "dance", WITHDRAW)]
    for call in calls:
        one.submit(call)  # type: ignore[arg-type]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.run)
        for call in calls:
            await call.done.wait()
        nursery.cancel_scope.cancel()
    assert json.loads(calls[0].outcome.status)["state"] == "INACTIVE"
    assert calls[1].outcome is ErrorCode.invalid_request
    assert calls[2].outcome.error_code is ErrorCode.none

    many = [_Call(SteerMigrationRequest()) for _ in range(101)]
    for call in many:
        one.submit(call)  # type: ignore[arg-type]
    assert [call.outcome for call in many] == [None] * 100 + [ErrorCode.request_timed_out]
