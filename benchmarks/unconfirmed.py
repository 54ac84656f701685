"""The `quorate` command with unconfirmed reads, to measure the cost of the read index.

For benchmarks only: a deposed leader would return stale data.
"""

import sys
from collections.abc import Callable
from unittest.mock import patch

from quorate.admin.entry import main
from quorate.metadata.raft.node import RaftNode


def _at_once(node: RaftNode, tell: Callable[[bool], None]) -> None:
    tell(node.leads)


if __name__ == "__main__":
    with patch.object(RaftNode, "confirm_read", _at_once):
        sys.exit(main())
