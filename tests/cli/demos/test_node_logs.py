"""Which lines of the nodes' logs the first demo shows."""

import json

from quorate.cli.demos.failover_parts import NodeLogs
from quorate.local.cluster_files import NodeFiles
from quorate.raft.core.transitions import Why


def test_the_demo_shows_a_vote_once(tmp_path):
    log = tmp_path / "node.log"
    log.touch()
    logs = NodeLogs([NodeFiles(role="controller", id=2, port=0, config=tmp_path, data=tmp_path, log=log)])
    events = [f"unattached -> unattached in epoch 2: {Why.VOTE_GIVEN.value}", "grants 3 its vote in epoch 2"]
    entries = [{"node": 2, "timestamp": "1970-01-01T00:00:01+00:00", "event": event} for event in events]
    log.write_text("\n".join(map(json.dumps, entries)))

    assert logs.since(0) == [(1, "controller-2: grants 3 its vote in epoch 2")]
