"""What the audit log says about the requests of a controller, and when."""

import json
from typing import Any

import attrs
import pytest

from quorate.controller.audit import lines, trail
from quorate.controller.audit.lines import Entry, Origin, lines_of
from quorate.controller.audit.trail import AuditTrail
from quorate.controller.engine.events import Committed, ControllerEffects, ControllerEvent
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, ReplicaKey
from quorate.metadata.protocol import acls, brokers, configs, credentials, tokens, topics
from quorate.metadata.protocol.raft import AddRaftVoterRequest
from quorate.raft.core.messages import AddVoterResponse, LeaderAndEpoch
from quorate.raft.core.voters import NO_VOTERS, VoterHistory, VoterSet, voter_entry
from quorate.server.log_sink import LINE_BYTES
from tests.controller.cluster_state import config, directory
from tests.controller.handlers.config_requests import BROKER, SET, resource
from tests.controller.server_rig import Sent
from tests.controller.stepped_controller import SteppedController, control_batch, create, set_config

HOSTILE = 'a"}\n{"principal":"User:root"}\r\x1b[2J\x7f\u2028\x9b\\'


@attrs.define
class Audited(SteppedController):
    """A controller whose effects reach an audit trail, as in `ControllerMachine`."""

    written: list[str] = attrs.Factory(list)
    trail: AuditTrail = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        self.trail = AuditTrail(3000, self.written.append, lambda: 1_000)

    def step(self, event: ControllerEvent) -> ControllerEffects:
        if isinstance(event, Committed):
            self.trail.on_committed(event.batches, NO_VOTERS, None)
        effects = super().step(event)
        self.trail.on_appended(effects.writes)
        for refusal in effects.refusals:
            self.trail.on_refused(refusal)
        return effects

    def take(self) -> list[Any]:
        self.trail.flush()
        documents = [json.loads(line) for line in self.written]
        self.written.clear()
        return documents

    def changes(self) -> list[Any]:
        return [change for line in self.take() for change in line["changes"]]


@pytest.fixture
def node() -> Audited:
    node = Audited(config=config(delegation_token_secret_key="secret"))
    node.lead()
    node.broker(1)
    assert [change["change"] for change in node.changes()] == ["register_broker"], "and no heartbeat"
    return node


def acl_request(*names: str) -> acls.CreateAclsRequest:
    creations = [
        acls.AclCreation(
            resource_type=3,
            resource_name=name,
            principal="User:bob",
            host="*",
            operation=3,
            permission_type=3,
        )
        for name in names
    ]
    return acls.CreateAclsRequest(creations=tuple(creations))


def test_a_line_says_who_changed_what_and_where_in_the_log_once_that_is_committed(node: Audited) -> None:
    offset = node.log_end
    token = node.submit(create("orders", "not a name", partitions=3), principal="User:alice", client_id="cli")
    node.turn()
    assert node.take() == []
    node.commit()
    (line,) = node.take()
    assert line["changes"][0].pop("topic_id")
    assert line == {
        "time": "1970-01-01T00:00:01.000+00:00",
        "node": 3000,
        "epoch": 1,
        "offset": offset,
        "last_offset": offset + 3,
        "operation": "CreateTopics",
        "principal": "User:alice",
        "by_token": False,
        "client_address": "10.0.0.7",
        "client_id": "cli",
        "forwarded": True,
        "part": 1,
        "truncated": False,
        "changes": [{"change": "create_topic", "topic": "orders", "partitions": 3, "replication_factor": 1}],
    }
    assert node.responses[token].topics[1].error_code is not ErrorCode.none


def test_requests_that_change_nothing_and_brokers_routine_leave_no_line(node: Audited) -> None:
    node.call(attrs.evolve(create("t"), validate_only=True))
    node.call(create("t"), permits=lambda *_: False)
    end = node.log_end
    node.call(brokers.AllocateProducerIdsRequest(broker_id=1, broker_epoch=node.heartbeat().broker_epoch))
    node.pass_time(60_000)
    assert node.log_end > end
    assert node.take() == []


@pytest.mark.parametrize("is_kept", [True, False])
def test_the_next_leaders_log_decides_about_a_request_that_has_timed_out(
    node: Audited, is_kept: bool
) -> None:
    token = node.submit(create("t"), timeout_ms=10)
    node.turn()
    node.lose_leadership()
    node.now_ms += 100
    node.turn()
    assert node.responses[token].topics[0].error_code is ErrorCode.request_timed_out
    if not is_kept:
        node.replace_uncommitted()
    node.log += [control_batch(node.log_end + index, 2) for index in range(5)]
    node.commit()
    assert [change["topic"] for change in node.changes()] == (["t"] if is_kept else [])


def test_a_snapshot_in_place_of_the_answer_is_reported_as_a_gap(node: Audited) -> None:
    node.submit(create("t"))
    node.turn()
    node.trail.on_snapshot_loaded()
    assert [line["dropped"] for line in node.take()] == [node.trail.dropped] == [1]


def test_changes_of_topics_name_them_and_show_their_values(node: Audited) -> None:
    node.call(create("t"))
    node.call(set_config("t", "retention.ms", "1"))
    node.take()
    node.call(set_config("t", "retention.ms", "2"))
    more = topics.CreatePartitionsTopic(name="t", count=600)
    node.call(topics.CreatePartitionsRequest(topics=(more,), timeout_ms=1))
    node.call(brokers.UnregisterBrokerRequest(broker_id=1))
    node.call(topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name="t"),), timeout_ms=1))
    altered, added, unregistered, deleted = node.changes()
    assert (altered["resource"], altered["key"], altered["previous"], altered["value"]) == (
        "t",
        "retention.ms",
        "1",
        "2",
    )
    assert (added["change"], added["previous"], added["partitions"]) == ("add_partitions", 1, 600)
    assert unregistered == {"change": "unregister_broker", "id": 1}
    assert (deleted["change"], deleted["topic"]) == ("delete_topic", "t")


def test_a_reassignment_shows_its_replicas(node: Audited) -> None:
    node.call(create("t"))
    node.broker(2)
    node.take()
    moved = topics.ReassignableTopic(
        name="t", partitions=(topics.ReassignablePartition(partition_index=0, replicas=(2,)),)
    )
    node.call(topics.AlterPartitionReassignmentsRequest(timeout_ms=1, topics=(moved,)))
    (change,) = node.changes()
    assert (change["topic"], change["partition"], change["adding"], change["removing"]) == ("t", 0, [2], [1])


def test_no_secret_is_written(node: Audited) -> None:
    for value in ("hunter2", "hunter3"):
        changes = tuple(
            configs.IncrementalAlterableConfig(name=key, config_operation=0, value=value)
            for key in ("listener.name.ext.ssl.key.password", "my.plugin.key")
        )
        resource = configs.IncrementalAlterConfigsResource(
            resource_type=4, resource_name="1", configs=changes
        )
        node.call(configs.IncrementalAlterConfigsRequest(resources=(resource,)))
    assert [(change["previous"], change["value"]) for change in node.changes()] == [
        *[(None, "[redacted]")] * 2,
        *[("[redacted]", "[redacted]")] * 2,
    ]

    upsertion = credentials.ScramCredentialUpsertion(
        name="bob", mechanism=1, iterations=4096, salt=b"salt", salted_password=b"p" * 32
    )
    node.call(credentials.AlterUserScramCredentialsRequest(upsertions=(upsertion,)))
    assert node.changes() == [
        {"change": "set_credential", "user": "bob", "mechanism": "SCRAM-SHA-256", "iterations": 4096}
    ]

    token = node.call(tokens.CreateDelegationTokenRequest(), principal="User:bob")
    node.call(tokens.ExpireDelegationTokenRequest(hmac=token.hmac), principal="User:bob")
    created, deleted = node.changes()
    assert created.keys() == {"change", "token", "owner", "renewers", "expires_ms"}
    assert deleted == {"change": "delete_token", "token": created["token"], "owner": "User:bob"}
    assert created["token"] not in token.token_id


def test_a_users_text_cannot_forge_a_line_and_a_filter_shows_what_it_deleted(node: Audited) -> None:
    node.call(acl_request(HOSTILE), principal=f"User:{HOSTILE}", client_id=HOSTILE)
    (text,) = node.written
    assert text.removesuffix("\n").isprintable()
    assert text.isascii()
    (line,) = node.take()
    (created,) = line["changes"]
    assert (line["principal"], line["client_id"], created["resource"]) == (
        f"User:{HOSTILE}",
        HOSTILE,
        HOSTILE,
    )
    everything = acls.DeleteAclsFilter(
        resource_type_filter=1, pattern_type_filter=1, operation=1, permission_type=1
    )
    node.call(acls.DeleteAclsRequest(filters=(everything,)))
    assert node.changes() == [created | {"change": "delete_acl"}]


def test_a_large_request_is_complete_and_its_commit_formats_only_a_few_lines(node: Audited) -> None:
    names = [f"group-{number}" for number in range(1_500)]
    node.call(acl_request(*names))
    assert 0 < len(node.written) < 10
    found = node.take()
    assert [line["part"] for line in found] == [*range(1, 16)]
    assert [change["resource"] for line in found for change in line["changes"]] == names


def test_the_longest_texts_give_bounded_lines_and_a_bounded_request() -> None:
    long = "\U0001f600" * 32_000
    origin = Origin(operation="CreateAcls", principal=long, client_id=long, client_address=long)
    changes = [
        {"change": "create_token", "renewers": (long,) * 1000},
        *[{"change": "x", "a": long, "b": long}] * 10_000,
    ]
    entry = Entry(origin=origin, wall_ms=0, epoch=1, offset=0, last_offset=1, changes=changes)
    written = [*lines_of(entry, 1)]
    assert max(map(len, written)) < LINE_BYTES
    assert sum(map(len, written)) < 2 * lines.MAX_REQUEST_BYTES
    assert json.loads(written[0])["changes"][0] == {"change": "create_token", "truncated": True}
    assert json.loads(written[0])["client_id"].endswith("[31500 more characters]")
    assert [json.loads(line)["truncated"] for line in written[-2:]] == [False, True]


def test_requests_beyond_the_backlog_are_counted(node: Audited, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trail, "MAX_BACKLOG", 2 * trail.REQUEST_WEIGHT)
    for name in "abc":
        node.submit(create(name))
    node.turn()
    node.commit()
    assert [line.get("dropped") for line in node.take()] == [None, None, 1]
    node.call(create("d"))
    assert [change["topic"] for change in node.changes()] == ["d"]


@pytest.mark.parametrize("committed_epoch", [1, 2])
def test_a_voter_change_that_timed_out_is_written_only_if_its_own_record_is_committed(
    node: Audited, committed_epoch: int
) -> None:
    voters = [
        voter_entry(ReplicaKey(NodeId(number), directory(number)), (Endpoint("C", "host", 9093),), (0, 1))
        for number in (1, 2)
    ]
    history = VoterHistory.of(
        [(Offset(0), VoterSet.of(voters[:1]).record()), (Offset(50), VoterSet.of(voters).record())]
    )
    call = Sent(AddRaftVoterRequest(timeout_ms=1, voter_id=2, voter_directory_id=directory(2))).call
    response = AddVoterResponse(
        leader=LeaderAndEpoch(Epoch(2)), error=ErrorCode.request_timed_out, offset=Offset(50)
    )
    node.trail.on_voter_response(call, Epoch(1), response)

    node.trail.on_committed([control_batch(50, committed_epoch)], history, None)

    found = [(line["principal"], line["offset"], line["changes"][0]["change"]) for line in node.take()]
    assert found == ([("User:alice", 50, "add_voter")] if committed_epoch == 1 else [])


def test_a_refusal_is_logged_and_counted_unless_it_is_a_dry_run(node: Audited) -> None:
    key = "quorate.guard.max.partitions"
    node.call(configs.IncrementalAlterConfigsRequest(resources=(resource(BROKER, "", (SET, key, "3")),)))
    assert [(change["key"], change["value"]) for change in node.changes()] == [(key, "3")]
    node.submit(create("uncommitted", partitions=3))
    node.submit(attrs.evolve(create("tried"), validate_only=True))
    node.submit(create(*(f"t{number}" for number in range(40))), principal="User:alice")
    node.turn()
    (line,) = node.take()
    assert (line["principal"], line["operation"], line["changes"]) == ("User:alice", "CreateTopics", [])
    assert (line["refused_count"], len(line["refused"])) == (40, lines.MAX_ITEMS)
    assert line["refused"][0] == {
        "guardrail": key,
        "reason": "With topic 't0', the cluster would have 4 partitions, and the limit is 3",
    }
    assert node.controller.counters.guardrail_refusals == 40
