"""Clients change a config on three of Kafka's voters, and on the same quorum with one follower replaced by Quorate's.

The same JVM leads all the time. The two followers take turns as voter by AddRaftVoter and RemoveRaftVoter, and the one
without it is paused. So every JVM stays warm, and three controllers share the processors in each turn.
"""

import pathlib
import uuid
from collections.abc import Mapping
from typing import Final, NamedTuple

from benchmarks.controllers import phases
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.clusters import UNIFORM, Cluster
from benchmarks.controllers.quorums import NEW_CONTROLLER, VOTERS, Kafka, Quorate
from benchmarks.kafka_controllers import DATA, LISTENER
from benchmarks.load import LoadFailed
from benchmarks.mixed import report
from benchmarks.options import THIS_TREE
from quorate.disks.metadata_logs.offline_log import described
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import raft
from quorate.network.ports import LOOPBACK

_WRITES: Final = 200
_CLIENTS: Final = 64
_WRITES_PER_CLIENT: Final = 100
_WARM_UP_WRITES_PER_CLIENT: Final = 400
_CHANGE_TIMEOUT_MS: Final = 10_000
_WITHIN_S: Final = 600


class _Follower(NamedTuple):
    id: int
    directory_id: uuid.UUID


async def run(
    kafka: Kafka, directory: pathlib.Path, settings: Mapping[str, str], times: int
) -> report.Rounds:
    rounds: report.Rounds = {}
    async with phases.started(kafka, Cluster(UNIFORM, phases.MIN_BROKERS), directory, settings) as clients:
        quorum = clients.quorum
        with phases.within(_WITHIN_S, "the warm-up"):
            await clients.write_from(_CLIENTS, _WARM_UP_WRITES_PER_CLIENT)
        leader = clients.controllers.leader
        await quorum.format([NEW_CONTROLLER], Quorate(THIS_TREE))
        followers = {
            report.QUORATE: _follower(NEW_CONTROLLER, quorum.node_directory(NEW_CONTROLLER) / DATA),
            report.KAFKA: next(
                _follower(id, quorum.node_directory(id) / DATA) for id in VOTERS if id != leader
            ),
        }
        await quorum.start([NEW_CONTROLLER])
        voting = report.KAFKA
        for side in report.turns(times):
            with phases.within(_WITHIN_S, "a turn"):
                if side != voting:
                    await _move_vote(clients, followers[voting], followers[side])
                    voting = side
                report.add_round(rounds, side, await _measure(clients))
            if clients.controllers.leader != leader:
                raise LoadFailed(f"controller {clients.controllers.leader} has replaced the leader {leader}")
    return rounds


def _follower(id: int, data: pathlib.Path) -> _Follower:
    return _Follower(id, described(data).meta.directory_id)


async def _move_vote(clients: phases.Run, old: _Follower, new: _Follower) -> None:
    quorum = clients.quorum
    quorum.nodes[new.id].resume()
    await clients.until_current([new.id])
    listener = raft.Listener(name=LISTENER, host=LOOPBACK, port=quorum.ports[new.id])
    addition = raft.AddRaftVoterRequest(
        timeout_ms=_CHANGE_TIMEOUT_MS,
        voter_id=new.id,
        voter_directory_id=new.directory_id,
        listeners=(listener,),
    )
    await _change_voters(clients, addition, ErrorCode.duplicate_voter)
    removal = raft.RemoveRaftVoterRequest(voter_id=old.id, voter_directory_id=old.directory_id)
    await _change_voters(clients, removal, ErrorCode.voter_not_found)
    await clients.until_current([old.id])  # it must know that it is no voter before it misses its leader
    quorum.nodes[old.id].suspend()


async def _change_voters(clients: phases.Run, request: object, done_earlier: ErrorCode) -> None:
    """Makes a change. The channel repeats a request that has timed out, although it may have taken effect."""
    response = await clients.controllers.channel().call(request)
    if response.error_code not in (ErrorCode.none, done_earlier):
        raise LoadFailed(f"a change of the voters was rejected: {response}")


async def _measure(clients: phases.Run) -> Figures:
    alone = await clients.write_from(1, _WRITES)
    together = await clients.write_from(_CLIENTS, _WRITES_PER_CLIENT)
    return {
        "alone_ms": 1_000 * alone["seconds"] / _WRITES,
        "concurrent_ms": 1_000 * together["seconds"] / _WRITES_PER_CLIENT,
        "cpu_s": alone["cpu_s"] + together["cpu_s"],
    }
