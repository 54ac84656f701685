"""Sends the requests of `quorate migrate` to a migration, with or without a running driver."""

import contextlib
import json
import uuid
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest
import trio
import trio.lowlevel

from quorate.controller.migration.requests import MigrationRequests
from quorate.controller.migration.states import DriverState
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.migration import SteerMigrationRequest
from quorate.metadata.records import MigrationOrder
from tests.controller.migration.rig import Migration, real_tree
from tests.rigs.waiting import until

S = DriverState
SMALL = real_tree("small.jsonl")
NEW = uuid.UUID(int=0x4E << 64)
OPERATOR = "User:operator"


def steering(made: Migration) -> MigrationRequests:
    return MigrationRequests(made.driver, made.view, lambda: NEW)


async def steer(made: Migration, step: str, **how: Any) -> dict[str, Any]:
    response = await steering(made).steer(SteerMigrationRequest(step=step, **how), OPERATOR)
    assert response.error_code is ErrorCode.none
    assert response.offset == made.quorum.image.offset
    document: dict[str, Any] = json.loads(response.status)
    return document


async def rejected(made: Migration, step: str, **how: Any) -> RequestRejected:
    before = made.quorum.image
    with pytest.raises(RequestRejected) as caught:
        await steer(made, step, **how)
    assert made.quorum.image is before, "a rejected step writes no record"
    return caught.value


def ready(**how: Any) -> Migration:
    made = Migration(tree=SMALL, **how)
    made.quorum.register(1, 2, 3)
    return made


async def copied(**options: Any) -> Migration:
    made = ready(**options)
    made.quorum.order(MigrationOrder.RUN)
    await made.until(S.DUAL_WRITE)
    return made


@contextlib.asynccontextmanager
async def driven(made: Migration) -> AsyncIterator[Callable[[S], Any]]:
    """Runs a new driver in the background, as after a restart. Yields a function that waits for a state."""
    made.replace_driver()

    async def wait_for_state(state: S) -> None:
        await until(lambda: made.state is state, f"the driver is not in {state}", within_s=300, every_s=0.05)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(made.driver.run)
        yield wait_for_state
        nursery.cancel_scope.cancel()
