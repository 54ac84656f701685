"""Has a release write the files of take-overs and hand-backs, a static quorum, guardrails and profiles."""

import contextlib
import json
import os
import pathlib
import shutil
import sys
import tarfile
import tempfile
import uuid
from typing import Any, Final
from unittest import mock

import attrs

from quorate.disks.metadata_logs.swap_steps import Swap
from quorate.metadata.files import RealFiles
from quorate.metadata.records import TopicRecord
from quorate.raft.log.layout import LOCK
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.retired import HAND_BACK, TAKE_OVER
from tests.compatibility.record_directories import record_lines, run_line, running
from tests.disks.metadata_logs.swap_rig import DYNAMIC, STATIC, Host
from tests.rigs.ports import free_port

QUORUMS: Final = {"static": STATIC, "dynamic": DYNAMIC}
"""The recorded Kafka directories. Each swap is in QUORUM/STEP/disk, as the directories `kafka` and `quorate`."""
EPOCH: Final = 9
"""The epoch in which the swapped voter has voted for itself."""
NEW_TOPIC: Final = TopicRecord(name="after-take-over", topic_id=uuid.UUID(int=500))
STATIC_VOTERS: Final = (1, 2, 3)
STATIC_CLUSTER_ID: Final = "c3RhdGljLXF1b3J1bS0wMQ"
GUARDRAILS: Final = (
    "protect.topic.orders protect.prefix.billing- max.partitions=100 max.topic.partitions=10 min.replication.factor=2 "
    "min.insync.replicas=1 shutdown.delay.ms=1000"
)
"""All but the marks, which `brokers drain` and `brokers demote` set."""
JAAS_CONFIG: Final = (
    "org.apache.kafka.common.security.scram.ScramLoginModule required "
    'username="admin" password="grö\\\\ße=1";'
)
GUARDED_NODES: Final = ("controller-1", "broker-101", "broker-102", "broker-103")


class _Killed(BaseException):
    """Ends a swap without any cleanup."""


def _taken_over(home: str, recording: str) -> Host:
    host = Host(pathlib.Path(home), recording)
    host.set_kafka_vote(leaderEpoch=EPOCH, leaderId=-1, votedId=host.meta.node_id)
    host.take_over().checked()
    host.append_in_quorate(NEW_TOPIC)
    return host


def _interrupt(host: Host, command: str, step: str) -> None:
    """Stops a swap after its copy (`copied`), or right after the point of no return (`decided`)."""
    source = host.kafka if command == TAKE_OVER else host.quorate
    make_directory = RealFiles.make_directory

    def die_at_source_lock(files: RealFiles, path: pathlib.Path) -> None:
        if path.resolve() == (source / LOCK).resolve():
            raise _Killed
        make_directory(files, path)

    patches = {
        "copied": mock.patch.object(Swap, "commit", side_effect=_Killed),
        "decided": mock.patch.object(RealFiles, "make_directory", die_at_source_lock),
    }
    with patches[step], contextlib.suppress(_Killed):
        host.swap(command)


def _write_swaps() -> dict[str, Any]:
    lines = []
    for quorum, recording in QUORUMS.items():
        taken = _taken_over(f"{quorum}/{TAKE_OVER}", recording)
        handed = _taken_over(f"{quorum}/{HAND_BACK}", recording)
        handed.hand_back("--offline").checked()
        for directory in (taken.quorate, handed.kafka):
            lines += [f"{command} {directory}" for command in ("storage info", "log verify", "image tree -d")]
    for step in ("copied", "decided"):
        host = _taken_over(f"static/{TAKE_OVER}-{step}", STATIC)
        host.swap(HAND_BACK)
        _interrupt(host, TAKE_OVER, step)
        _interrupt(_taken_over(f"static/{HAND_BACK}-{step}", STATIC), HAND_BACK, step)
    return record_lines(tuple(lines))


def configure_static_voters() -> str:
    """Writes ID.properties for the directories voter-ID, and returns their addresses."""
    addresses = {node_id: f"127.0.0.1:{free_port()}" for node_id in STATIC_VOTERS}
    voters = ",".join(f"{node_id}@{address}" for node_id, address in addresses.items())
    for node_id, address in addresses.items():
        pathlib.Path(f"{node_id}.properties").write_text(
            f"process.roles=controller\nnode.id={node_id}\nmetadata.log.dir=voter-{node_id}\n"
            f"listeners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n"
            f"controller.quorum.voters={voters}\nmetadata.log.max.record.bytes.between.snapshots=500\n"
        )
    return ",".join(addresses.values())


def _write_static_quorum() -> dict[str, Any]:
    """Quorate creates no static quorum, so the directories start as if Kafka voters with empty logs were taken over."""
    bootstrap = f"--bootstrap {configure_static_voters()} --timeout 120"
    with contextlib.ExitStack() as stack:
        for node_id in STATIC_VOTERS:
            run_line(f"storage format {node_id}.properties --cluster-id {STATIC_CLUSTER_ID}")
            state = QuorumStateFile(RealFiles(), pathlib.Path(f"voter-{node_id}"))
            state.write(attrs.evolve(state.read(), was_voter=True))
            stack.enter_context(running(f"controller start {node_id}.properties"))
        run_line(f"quorum watch --until-healthy {bootstrap}")
        run_line(f"guardrails set max.partitions=7 {bootstrap}")
        run_line(f"snapshot save static.backup {bootstrap}")
    return record_lines(
        ("storage info voter-1", "log dump voter-1", "image tree -d voter-1", "snapshot verify static.backup")
    )


def _write_guardrails() -> dict[str, Any]:
    with running("dev --dir dev --controllers 1 --brokers 3 -o json") as output:
        bootstrap = f"--bootstrap {json.loads(output.readline())['bootstrap']} --timeout 120"
        run_line(f"topics create --topic orders --replica-assignment 101:102,102:101 {bootstrap}")
        run_line(f"guardrails set {GUARDRAILS} {bootstrap}")
        run_line(f"brokers drain --id 103 --mark --yes {bootstrap}")
        run_line(f"brokers demote --id 101 --mark {bootstrap}")
        printed = record_lines(("guardrails list",), bootstrap)
    for node in GUARDED_NODES:
        shutil.move(f"dev/{node}", node)
    return printed


def _write_profiles() -> dict[str, Any]:
    home = pathlib.Path("config").absolute()
    os.environ["XDG_CONFIG_HOME"] = str(home)
    settings = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": JAAS_CONFIG,
    }
    pathlib.Path("client.toml").write_text(
        "".join(f'"{key}" = {json.dumps(value)}\n' for key, value in settings.items())
    )
    run_line("profiles create local --bootstrap 127.0.0.1:9092 --set client.id=größer")
    run_line("profiles create prod --bootstrap a.example:9093,b.example:9093 --command-config client.toml")
    printed = record_lines(("profiles list", "profiles describe local", "profiles describe prod"))
    return json.loads(json.dumps(printed).replace(str(home), "$XDG_CONFIG_HOME"))


def main(archive: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        printed = {
            "offline": _write_swaps() | _write_static_quorum(),
            "guardrails": _write_guardrails(),
            "profiles": _write_profiles(),
        }
        pathlib.Path("recorded.json").write_text(json.dumps(printed, indent=1))
        voters = (f"voter-{node_id}" for node_id in STATIC_VOTERS)
        files = ("static.backup", "demoted-brokers.json", "config", "recorded.json")
        with tarfile.open(archive, "w:xz") as opened:
            for name in (*QUORUMS, *voters, *GUARDED_NODES, *files):
                opened.add(name)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
