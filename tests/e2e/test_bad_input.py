"""A node's start on damaged directories. Each is a copy of one that a killed controller left.

`tests/cli/terminal/test_errors.py` has the errors that need no used directory, such as an unformatted one, a misspelt
key or an occupied port. `test_bad_frames` has bad requests, and `test_bad_disks` failing disks.
"""

import pathlib
import random
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator

import attrs
import pytest
import trio

from quorate.cluster.node_client import RequestOptions, call_node
from quorate.disks.metadata_logs.offline_log import LogFiles, Piece
from quorate.local.cluster import NodeProcess, command, running
from quorate.local.cluster_files import ClusterFiles, ClusterSpec, NodeFiles, lay_out
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import NodeId, random_uuid, uuid_to_text
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.layout import (
    FLUSHED,
    META_PROPERTIES,
    PREFIX_BYTES,
    QUORUM_STATE,
    snapshot_name,
    unpack_flushed_offset,
)
from tests.e2e.conftest import WITHIN_S, MakeCluster
from tests.e2e.texts import check_golden, last_text, log_lines

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.usefixtures("in_the_clear")]

_TORN = b"\xf1Qb1 the beginning of a batch that was never flushed"
_KILLS = 10


@attrs.frozen
class KilledNodeDirectory:
    """A directory that a controller left when it was killed, and which this test may damage."""

    node: NodeFiles
    first_state: bytes
    """quorum-state as it was when the directory had just been formatted."""
    topics: frozenset[str]

    @property
    def segment(self) -> pathlib.Path:
        return LogFiles.at(self.node.data).segments[-1]

    def pieces(self) -> list[Piece]:
        """The intact batches of the last segment."""
        return [
            piece
            for piece in LogFiles.at(self.node.data).pieces()
            if isinstance(piece, Piece) and piece.path == self.segment
        ]

    def contents(self) -> dict[str, bytes]:
        """The contents of all files except the lock and unfinished snapshots."""
        return {
            path.name: path.read_bytes()
            for path in self.node.data.iterdir()
            if not path.name.startswith(".") and not path.name.endswith(".part")
        }


@attrs.frozen
class _OriginalDirectory:
    files: ClusterFiles
    first_state: bytes
    topics: frozenset[str]


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Iterator[_OriginalDirectory]:
    """One controller that was killed after some work, and whose port stays ours."""
    wanted = ClusterSpec(
        controllers=1,
        brokers=1,
        controller_settings={"metadata.log.max.record.bytes.between.snapshots": "500"},
        broker_settings={"quorate.controlled.shutdown.grace.ms": "1"},
    )
    with HeldPorts() as ports:
        for _ in range(_KILLS):
            files = lay_out(tmp_path_factory.mktemp("original") / "cluster", ports, random.Random(), wanted)
            first_state = (files.controllers[0].data / QUORUM_STATE).read_bytes()
            topics = trio.run(_use_and_kill, files)
            if _has_a_marked_tail(files.controllers[0]):
                break
        else:
            pytest.fail(f"none of {_KILLS} killed controllers left a flushed mark at its log end offset")
        yield _OriginalDirectory(files, first_state, topics)


def _has_a_marked_tail(node: NodeFiles) -> bool:
    """Whether the log goes on after the last snapshot, in one segment, and the flushed mark covers all of it.

    A kill can fall between a batch and its mark. Damage to that batch is a torn tail, and the node starts.
    """
    log = LogFiles.at(node.data)
    *_, last = log.batches()
    mark = unpack_flushed_offset((node.data / FLUSHED).read_bytes())
    return len(log.segments) == 1 and log.snapshots[-1].offset < last.end_offset == mark


async def _use_and_kill(files: ClusterFiles) -> frozenset[str]:
    async with running(files) as cluster:
        await cluster.ready(within_s=WITHIN_S)
        with trio.fail_after(WITHIN_S):
            topics = await _make_topics(files)
            await _snapshot_taken(files.controllers[0])
        cluster.kill_all()
        for node in cluster.nodes.values():
            await node.wait()
    return topics


async def _snapshot_taken(node: NodeFiles) -> None:
    while len(LogFiles.at(node.data).snapshots) < 2:  # noqa: ASYNC110 - another process takes it
        await trio.sleep(0.01)


async def _make_topics(files: ClusterFiles) -> frozenset[str]:
    names = [f"topic-{number}" for number in range(40)]
    for name in names:  # one batch each
        topic = CreatableTopic(name=name, num_partitions=1, replication_factor=1)
        response = await call_node(
            _address(files.controllers[0]),
            CreateTopicsRequest(topics=(topic,)),
            RequestOptions(timeout_ms=30_000),
        )
        assert response.topics[0].error_message is None
    return frozenset(names)


def _address(node: NodeFiles) -> Address:
    return Address(LOOPBACK, node.port)


@pytest.fixture
def left(original: _OriginalDirectory, tmp_path: pathlib.Path) -> KilledNodeDirectory:
    was = original.files.controllers[0]
    node = attrs.evolve(
        was, data=tmp_path / was.data.name, config=tmp_path / was.config.name, log=tmp_path / was.log.name
    )
    shutil.copytree(was.data, node.data)
    node.config.write_text(was.config.read_text().replace(str(was.data), str(node.data)))
    return KilledNodeDirectory(node, original.first_state, original.topics)


Refusing = Callable[..., str]


@pytest.fixture
def refused(left: KilledNodeDirectory, tmp_path: pathlib.Path) -> Refusing:
    """Starts the controller, which must refuse with the golden text and leave the directory as it is."""

    def start(name: str, **replaced: object) -> str:
        before = left.contents()
        ran = subprocess.run(
            command(left.node),
            capture_output=True,
            text=True,
            timeout=WITHIN_S,
            check=False,
            stdin=subprocess.DEVNULL,
        )
        assert ran.returncode == 1, ran.stderr
        assert ran.stdout == ""
        assert "Traceback" not in ran.stderr
        assert left.contents() == before
        shown = {str(tmp_path): "DIR"} | {str(found): shown for shown, found in replaced.items()}
        check_golden(name, last_text(ran.stderr), shown)
        return ran.stderr

    return start


def _flip(path: pathlib.Path, position: int) -> None:
    content = bytearray(path.read_bytes())
    content[position] ^= 0x10
    path.write_bytes(content)


def test_a_node_refuses_a_flipped_log_bit_and_names_file_byte_and_offset(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    snapshot_end = LogFiles.at(left.node.data).newest_state.offset
    hit = next(piece for piece in left.pieces() if piece.batch.base_offset >= snapshot_end)
    _flip(hit.path, hit.position + PREFIX_BYTES + len(hit.batch.data) // 2)

    said = refused("log-flipped-bit", SEGMENT=hit.path.name)

    assert f"{hit.path}, byte {hit.position}, offset {hit.batch.base_offset}\n" in said


async def test_a_node_starts_with_all_topics_after_a_bit_flips_before_its_newest_snapshot(
    left: KilledNodeDirectory,
) -> None:
    _flip(left.segment, PREFIX_BYTES + 9)

    assert f"{left.segment.name} is damaged at offset 0" in await _started(left)


async def test_a_torn_tail_is_cut_and_reported_and_nothing_acknowledged_is_lost(
    left: KilledNodeDirectory,
) -> None:
    last = left.pieces()[-1]
    end = last.position + PREFIX_BYTES + len(last.batch.data)
    with left.segment.open("r+b") as file:
        file.seek(end)
        file.write(_TORN)

    said = await _started(left)

    assert f"truncated at offset {last.batch.end_offset} (byte {end} of {left.segment.name}" in said
    check_golden("log-torn-tail", "\n".join(log_lines(said, "torn tail")), {str(left.node.data): "DIR"})


async def test_a_node_refuses_to_start_on_a_damaged_acknowledged_tail(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    last = left.pieces()[-1]
    _flip(left.segment, last.position + PREFIX_BYTES + len(last.batch.data) - 1)

    refused("log-flipped-tail")


def test_a_node_refuses_to_start_after_its_log_was_deleted(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    left.segment.unlink()

    refused("log-deleted")


def test_a_node_refuses_to_start_on_a_flipped_snapshot_bit(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    path = left.node.data / snapshot_name(LogFiles.at(left.node.data).snapshots[-1])
    _flip(path, path.stat().st_size // 2)

    assert str(path) in refused("snapshot-flipped-bit")


def test_a_node_refuses_to_start_on_a_truncated_snapshot(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    path = left.node.data / snapshot_name(LogFiles.at(left.node.data).snapshots[-1])
    path.write_bytes(path.read_bytes()[:-20])

    refused("snapshot-cut-off")


def test_a_node_refuses_to_start_on_an_edited_quorum_state(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    """Valid JSON, but not what was written."""
    path = left.node.data / QUORUM_STATE
    before = path.read_text()
    path.write_text(re.sub(r"([eE]poch\D+)\d+", r"\g<1>7", before))
    assert path.read_text() != before

    refused("vote-changed")


def test_a_node_refuses_to_start_without_its_quorum_state(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    (left.node.data / QUORUM_STATE).unlink()

    refused("vote-missing")


def test_a_node_refuses_to_start_on_a_quorum_state_older_than_its_log(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    (left.node.data / QUORUM_STATE).write_bytes(left.first_state)

    refused("vote-older-than-log")


def test_a_node_refuses_to_start_on_data_without_meta_properties(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    (left.node.data / META_PROPERTIES).unlink()

    refused("identity-missing")


def test_a_node_refuses_to_start_on_another_nodes_directory(
    left: KilledNodeDirectory, refused: Refusing
) -> None:
    config = left.node.config
    config.write_text(config.read_text().replace('"node.id" = "1"', '"node.id" = "2"'))

    refused("directory-of-another-node")


async def test_a_second_process_on_a_directory_refuses_to_start_and_the_first_keeps_running(
    left: KilledNodeDirectory, tmp_path: pathlib.Path
) -> None:
    first = NodeProcess(left.node)
    await first.start()
    try:
        await _knows_all(left)
        second = tmp_path / "second.toml"
        second.write_text(left.node.config.read_text().replace(f":{left.node.port}", ":0", 1))
        ran = await trio.run_process(
            command(attrs.evolve(left.node, config=second)), capture_stderr=True, check=False
        )
        said = ran.stderr.decode()
        assert f"process {first.pid}\n" in said
        assert ran.returncode == 1
        check_golden("directory-in-use", said, {str(tmp_path): "DIR", f"process {first.pid}": "process PID"})
        await _knows_all(left)
    finally:
        await first.stop()
    assert "Traceback" not in left.node.log.read_text()


async def test_a_broker_of_another_cluster_is_rejected(
    left: KilledNodeDirectory, tmp_path: pathlib.Path
) -> None:
    """Its directory was formatted with another cluster id than the quorum's."""
    broker = attrs.evolve(
        left.node, role="broker", id=NodeId(102), config=tmp_path / "broker.toml", data=tmp_path / "broker"
    )
    theirs = uuid_to_text(random_uuid(random.Random()))
    plan = FormatPlan(
        directory=broker.data,
        cluster_id=theirs,
        node_id=broker.id,
        listener="CONTROLLER",
        is_controller=False,
        quorum=Quorum.NONE,
    )
    format_directory(plan, random.Random())
    broker.config.write_text(
        f'''
"node.id" = "{broker.id}"
"process.roles" = "broker"
"listeners" = "PLAINTEXT://127.0.0.1:0"
"advertised.listeners" = "PLAINTEXT://127.0.0.1:9092"
"controller.listener.names" = "CONTROLLER"
"controller.quorum.bootstrap.servers" = "127.0.0.1:{left.node.port}"
"metadata.log.dir" = "{broker.data}"
"initial.broker.registration.timeout.ms" = "1000"
'''
    )
    controller = NodeProcess(left.node)
    await controller.start()
    try:
        await _knows_all(left)
        with trio.fail_after(WITHIN_S):
            ran = await trio.run_process(command(broker), capture_stderr=True, check=False)
        said = ran.stderr.decode()
        assert ran.returncode == 1
        assert "Traceback" not in said
        told = [*log_lines(said, "unusable response"), last_text(said)]
        check_golden("broker-of-another-cluster", "\n".join(told), {str(tmp_path): "DIR", theirs: "THEIRS"})
        await _knows_all(left)
    finally:
        await controller.stop()


async def test_waiting_for_a_local_cluster_reports_a_node_that_has_exited(
    make_cluster: MakeCluster,
) -> None:
    nonsense = {"quorate.controlled.shutdown.grace.ms": "never"}
    with pytest.raises(Refused, match="broker-101 has exited"):
        async with make_cluster(controllers=1, brokers=1, broker_settings=nonsense):
            pass


async def _started(left: KilledNodeDirectory) -> str:
    """Starts the controller, checks that it lists every acknowledged topic, stops it, and returns its log."""
    node = NodeProcess(left.node)
    await node.start()
    try:
        await _knows_all(left)
    finally:
        await node.stop()
    said = left.node.log.read_text()
    assert "Traceback" not in said
    return said


async def _knows_all(left: KilledNodeDirectory) -> None:
    """Waits until the controller is active: then it has applied every acknowledged write."""
    with trio.fail_after(WITHIN_S):
        while True:
            response = await call_node(
                _address(left.node), MetadataRequest(topics=None), RequestOptions(timeout_ms=5_000)
            )
            if not isinstance(response, Failure) and response.controller_id == left.node.id:
                assert {topic.name for topic in response.topics} == left.topics
                return
