"""The nodes of these tests run in the process of the command."""

import pytest
import structlog.testing


@pytest.fixture(autouse=True)
def node_log():
    """Keeps the nodes' log lines, which would otherwise be part of the command's output."""
    with structlog.testing.capture_logs() as lines:
        yield lines
