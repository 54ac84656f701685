"""Compiles and starts Oracle.java, and exchanges frames with it."""

import contextlib
import enum
import os
import pathlib
import struct
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.kafka_runs import kafka_value
from quorate.metadata.image.writer import image_records
from quorate.metadata.protocol.table import APIS, decode_response, encode_request
from tests.controller.cluster_state import CLUSTER_ID
from tests.e2e.java.artifacts import QUICK_START, VERSIONS, class_path

Command = enum.IntEnum(
    "Command", "RESET REPLAY ACTIVATE FORGET_SESSION REQUEST EXPIRE BALANCE ELECT_UNCLEANLY", start=0
)
API_VERSIONS: Final = {
    "AlterPartition": 3,
    "AlterPartitionReassignments": 1,
    "AssignReplicasToDirs": 0,
    "BrokerHeartbeat": 2,
    "BrokerRegistration": 4,
    "CreateTopics": 7,
    "DeleteTopics": 6,
    "ElectLeaders": 2,
    "IncrementalAlterConfigs": 1,
    "UnregisterBroker": 0,
    "UpdateFeatures": 1,
}
_INT: Final = struct.Struct(">i")
_FRAME_HEAD: Final = struct.Struct(">bq")
_ERROR_CODE: Final = struct.Struct(">h")
_RESPONSE_HEADER: Final = bytes(5)


class Answer(NamedTuple):
    values: list[bytes]
    """The records, in Kafka's format."""
    error_code: ErrorCode
    response: Any = None
    """None if the error code is all that Kafka's managers say."""
    exception: str | None = None


def version_of(request: Any) -> int:
    return API_VERSIONS[APIS[request.api_key].name]


class Oracle:
    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self._is_answer_due = False

    @property
    def has_exited(self) -> bool:
        return self._process.poll() is not None

    def load(self, image: MetadataImage, settings: Mapping[str, str]) -> None:
        """Replaces the managers with new ones, which load a snapshot of the image."""
        if self._is_answer_due:  # the previous history failed in the middle of a step
            self._receive()
        lines = [f"{key}={value}" for key, value in {"cluster.id": CLUSTER_ID, **settings}.items()]
        self._send(Command.RESET, body="\n".join(lines).encode())
        for record in image_records(image):
            self.replay([kafka_value(record)], image.offset)  # all records of a snapshot have its offset

    def activate(self) -> None:
        self._send(Command.ACTIVATE)

    def replay(self, values: Iterable[bytes], offset: int) -> None:
        self._send(Command.REPLAY, offset, b"".join(map(_sized, values)))

    def forget_session(self, broker_id: int) -> None:
        """Ends a session without fencing its broker."""
        self._send(Command.FORGET_SESSION, body=_INT.pack(broker_id))

    def ask(self, request: Any, offset: int) -> None:
        """Sends a request, which Kafka decides while the caller goes on. `offset` is the end of the log."""
        self._ask(Command.REQUEST, offset, encode_request(request, version_of(request), 1, "")[_INT.size :])

    def start_task(self, task: Command, broker_id: int | None) -> None:
        self._ask(task, 0, b"" if broker_id is None else _INT.pack(broker_id))

    def answer(self, request: Any) -> Answer:
        """Waits for the answer to this request, or to a task."""
        answer = self._receive()
        if answer.response is None:
            return answer
        response = decode_response(request.api_key, version_of(request), _RESPONSE_HEADER + answer.response)
        return answer._replace(response=response)

    def _send(self, command: Command, offset: int = 0, body: bytes = b"") -> None:
        self._process.stdin.write(_sized(_FRAME_HEAD.pack(command, offset) + body))

    def _ask(self, question: Command, offset: int, body: bytes) -> None:
        self._send(question, offset, body)
        self._process.stdin.flush()
        self._is_answer_due = True

    def _receive(self) -> Answer:
        self._is_answer_due = False
        size = self._process.stdout.read(_INT.size)
        assert size, "Kafka's managers could not replay the log; their exception is on stderr"
        frame = self._process.stdout.read(*_INT.unpack(size))
        error_code = ErrorCode(*_ERROR_CODE.unpack_from(frame))
        body, *values = _sized_parts(frame, _ERROR_CODE.size)
        if error_code is ErrorCode.unknown_server_error:
            return Answer([], error_code, exception=body.decode())
        return Answer(values, error_code, body or None)


def _sized(data: bytes) -> bytes:
    return _INT.pack(len(data)) + data


def _sized_parts(data: bytes, position: int) -> Iterator[bytes]:
    while position < len(data):
        start = position + _INT.size
        position = start + _INT.unpack_from(data, position)[0]
        yield data[start:position]


@contextlib.contextmanager
def running_oracle() -> Iterator[Oracle]:
    """The class is compiled first, because Java's source launcher would deny it the managers' package."""
    source, jars = pathlib.Path(__file__).with_name("Oracle.java"), class_path(VERSIONS[-1])
    with tempfile.TemporaryDirectory() as classes:
        quick_start = [f"-J{flag}" for flag in QUICK_START]
        subprocess.run(["javac", *quick_start, "-proc:none", "-cp", jars, "-d", classes, source], check=True)
        flags = [*QUICK_START, "-Xmx384m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
        command = ["java", *flags, "-cp", classes + os.pathsep + jars, "org.apache.kafka.controller.Oracle"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            yield Oracle(process)
