"""The budget of descriptors, and errors of accept."""

import errno

import pytest
import structlog.testing
import trio

from quorate.network.accepting import ConnectionBudget, RateLimitedWarnings, accept
from tests.network.streams import MemorySource


@pytest.mark.parametrize(
    ("open_files", "connections", "spare"), [(256, 119, 16), (1024, 748, 64), (32, 1, 2)]
)
def test_budget_leaves_descriptors_for_files_and_peers(open_files, connections, spare):
    budget = ConnectionBudget.of(open_files, in_use=20)

    assert (budget.connections, budget.spare) == (connections, spare)


@pytest.mark.parametrize("code", [errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EINVAL])
async def test_accept_pauses_after_each_error_and_rate_limits_its_warning(autojump_clock, code):
    source, warnings = MemorySource(), RateLimitedWarnings("CONTROLLER")
    with structlog.testing.capture_logs() as logs:
        for _ in range(2):
            for _ in range(75):
                source.fail(OSError(code, "no"))
            client = source.connect()
            assert await accept(source, warnings) is client.server_side

    assert trio.current_time() == pytest.approx(15)
    assert [line["event"] for line in logs] == ["cannot accept connections"] * 2
    assert logs[1]["omitted"] in (99, 100)
