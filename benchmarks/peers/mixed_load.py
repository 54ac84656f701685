"""The load of `--mixed`: topics, configs, ACLs and quotas, for Quorate's controllers and Kafka's.

Each client repeats a cycle of eight requests, under a new name each time. It creates a topic of three partitions with
three replicas, changes a config of it, and creates an ACL and a quota for it. Then it changes another config, and
deletes the ACL, the quota and the topic. So every request writes records, and the state stays bounded.

The clients are at different steps of their cycles, and complete them after the measurement.
The brokers only register, and are unfenced. They never fetch, so the controllers do all the work.
"""

import itertools
import struct
import uuid
from collections.abc import Callable, Sequence
from typing import Any, Final

import attrs

from benchmarks.controllers.brokers import registration
from benchmarks.controllers.channel import Controllers
from benchmarks.load import LoadFailed
from benchmarks.peers.sessions import FIRST_VALUE, KafkaSession, Session
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.permissions import WILDCARD, Acl, Operation, Pattern, Permission, Resource
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import acls, configs, quotas, topics
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.table import APIS, correlation_id_of, decode_response, encode_request

AUTHORIZER: Final = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
SETTINGS: Final = {
    **AUTHORIZER,
    "broker.session.timeout.ms": "3600000",  # the brokers send no further heartbeats
    "quorate.early.fencing.enable": "false",  # they do not own the ports that they register
}
"""What the controllers need for this load."""
_BROKER_IDS: Final = range(101, 107)
_PREFIX: Final = b"benchmark-"
_NAME: Final = f"{_PREFIX.decode()}{FIRST_VALUE}"
"""The placeholder in prepared requests. All names have its length."""
_TIMEOUT_MS: Final = 60_000
_TOPIC_ID_BYTES: Final = 16
_INT: Final = struct.Struct(">i")


async def register_brokers(port: int, cluster_id: str) -> None:
    """Registers and unfences the brokers at the active controller."""
    controllers = Controllers({1: port}, leader=1)
    channel = controllers.channel()
    try:
        for id in _BROKER_IDS:
            response = await channel.call(registration(id, None, cluster_id, uuid.uuid4()))
            if response.error_code is ErrorCode.none:
                epoch = response.broker_epoch
                response = await channel.call(
                    BrokerHeartbeatRequest(
                        broker_id=id,
                        broker_epoch=epoch,
                        current_metadata_offset=epoch,
                        want_fence=False,
                        want_shut_down=False,
                    )
                )
            if response.error_code is not ErrorCode.none or response.is_fenced:
                raise LoadFailed(f"broker {id} was not registered and unfenced: {response}")
    finally:
        controllers.close()


@attrs.define
class _Step:
    """One request of the cycle, and the check of its responses."""

    request: Any
    results: Callable[[Any], Sequence[Any]]
    """Takes a response to its results. Success is exactly one, without an error."""
    has_topic_id: bool = False
    """Whether a topic's id follows the name in the response."""
    _frame: bytes = attrs.field(init=False)
    _success: bytes | None = attrs.field(default=None, init=False)
    """A successful response without its name and ids. An equal one needs no decoding."""

    def __attrs_post_init__(self) -> None:
        self._frame = encode_request(self.request, APIS[self.request.api_key].last, 0, "benchmark")

    def encode(self, correlation_id: int, name: bytes) -> bytes:
        return self._frame[:8] + _INT.pack(correlation_id) + self._frame[12:].replace(_NAME.encode(), name)

    def check(self, frame: bytes, name: bytes) -> None:
        pieces = frame[_INT.size :].split(name)
        if self.has_topic_id:
            pieces[-1] = pieces[-1][_TOPIC_ID_BYTES:]
        constant = _NAME.encode().join(pieces)
        if constant == self._success:
            return
        response = decode_response(self.request.api_key, APIS[self.request.api_key].last, frame)
        is_about_others = _PREFIX in b"".join(pieces)
        if is_about_others or [result.error_code for result in self.results(response)] != [ErrorCode.none]:
            raise LoadFailed(f"{type(self.request).__name__} for {name.decode()} failed: {response}")
        self._success = constant


def _config_step(key: str) -> _Step:
    change = configs.IncrementalAlterableConfig(
        name=key, config_operation=AlterOperation.SET, value="86400000"
    )
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=ResourceType.TOPIC, resource_name=_NAME, configs=(change,)
    )
    request = configs.IncrementalAlterConfigsRequest(resources=(resource,), validate_only=False)
    return _Step(request, lambda response: response.responses)


def _quota_step(*, remove: bool) -> _Step:
    entry = quotas.AlteredEntry(
        entity=(quotas.EntityData(entity_type="user", entity_name=_NAME),),
        ops=(quotas.OpData(key="producer_byte_rate", value=1_000_000.0, remove=remove),),
    )
    return _Step(quotas.AlterClientQuotasRequest(entries=(entry,)), lambda response: response.entries)


def _cycle() -> tuple[_Step, ...]:
    topic = topics.CreatableTopic(name=_NAME, num_partitions=3, replication_factor=3)
    acl = Acl(
        resource_type=Resource.TOPIC,
        resource_name=_NAME,
        pattern_type=Pattern.LITERAL,
        principal=f"User:{_NAME}",
        host=WILDCARD,
        operation=Operation.WRITE,
        permission_type=Permission.ALLOW,
    )
    return (
        _Step(
            topics.CreateTopicsRequest(topics=(topic,), timeout_ms=_TIMEOUT_MS),
            lambda response: response.topics,
            has_topic_id=True,
        ),
        _config_step("retention.ms"),
        _Step(
            acls.CreateAclsRequest(creations=(convert_acl(acl, acls.AclCreation),)),
            lambda response: response.results,
        ),
        _quota_step(remove=False),
        _config_step("segment.ms"),
        _Step(
            acls.DeleteAclsRequest(filters=(convert_acl(acl, acls.DeleteAclsFilter),)),
            lambda response: [match for result in response.filter_results for match in result.matching_acls],
        ),
        _quota_step(remove=True),
        _Step(
            topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name=_NAME),), timeout_ms=_TIMEOUT_MS),
            lambda response: response.responses,
            has_topic_id=True,
        ),
    )


class MixedSession(Session):
    """One client's cycles. The value of a cycle's first write makes its name."""

    opening = KafkaSession.opening
    closing = b""

    def __init__(self, steps: Sequence[_Step], unmeasured_writes: int) -> None:
        self.unmeasured_writes = unmeasured_writes
        self._steps = steps
        self._frames = FrameBuffer()
        self._id = 0
        self._name = b""

    @property
    def can_close(self) -> bool:
        return self._id % len(self._steps) == 0

    def write(self, value: bytes) -> bytes:
        if self.can_close:
            self._name = _PREFIX + value
        self._id += 1
        return self._last_step().encode(self._id, self._name)

    def receive(self, data: bytes) -> bool:
        self._frames.feed(data)
        if (frame := self._frames.next_frame()) is None:
            return False
        if correlation_id_of(frame) != self._id:
            raise LoadFailed(f"request {self._id} got the response to {correlation_id_of(frame)}")
        if self._id:
            self._last_step().check(frame, self._name)
        return True

    def _last_step(self) -> _Step:
        return self._steps[(self._id - 1) % len(self._steps)]


def mixed_sessions() -> Callable[[], MixedSession]:
    """Returns the constructor of one system's sessions, each of which is one step ahead of the one before."""
    steps = _cycle()
    head_starts = itertools.cycle(range(len(steps)))
    return lambda: MixedSession(steps, next(head_starts))
