"""`python planted.py BUG WORD…` is `quorate WORD…` without one of the rules that Kafka's controllers need."""

import sys
from typing import Any, Final
from unittest import mock

from quorate.cli.entry import main
from quorate.controller import server
from quorate.controller.fitness.preference import LeaderPreference
from quorate.controller.handlers.context import Context
from quorate.disks.metadata_logs import diff
from quorate.metadata.protocol import error_responses
from quorate.raft.core import elections
from quorate.raft.core.events import Fitness, FitnessChanged, PeerFailure

_on_vote_failure: Final = elections.on_vote_failure


def _ignoring_unsupported(core: Any, peer: Any, request: Any, failure: PeerFailure, now_ms: int) -> None:
    if failure is not PeerFailure.UNSUPPORTED:
        _on_vote_failure(core, peer, request, failure, now_ms)


BUGS: Final = {
    "leads-when-unfit": mock.patch.object(
        LeaderPreference, "_decide", return_value=FitnessChanged(Fitness.FIT)
    ),
    "keeps-denied-brokers": mock.patch.object(server, "_ONLY_FOR_ACTIVE", frozenset()),
    "slices": mock.patch.object(Context, "is_quorum_mixed", return_value=False),
    "fatal-codes": mock.patch.object(error_responses, "_FATAL_TO_KAFKA_RAFT", ()),
    "needs-pre-votes": mock.patch.object(elections, "on_vote_failure", _ignoring_unsupported),
    "diff-in-own-form": mock.patch.object(diff, "in_kafka_format", lambda batch: batch.data),
}


def launcher(bug: str) -> tuple[str, ...]:
    return sys.executable, "-P", __file__, bug


if __name__ == "__main__":
    BUGS[sys.argv.pop(1)].start()
    sys.exit(main())
