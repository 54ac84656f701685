"""`acls check` agrees with Kafka's authorizer, and with what a client of a Kafka broker may do."""

import collections
import json
import pathlib
import random
import subprocess

import attrs
import pytest
from confluent_kafka import KafkaError, KafkaException, TopicCollection
from confluent_kafka import admin as kafka

from quorate.metadata.acls import index
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.hosts import HostIndex
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Pattern, Permission, Resource
from quorate.procedures.access.verdicts import Right, Verdict
from tests.e2e.conftest import needs
from tests.e2e.kafka.kraft import kraft_cluster
from tests.e2e.kafka.messages import NotDelivered, produce
from tests.procedures.access.questions import draw_question
from tests.rigs import jvms
from tests.rigs.commands import call_main
from tests.rigs.nodes import Kind
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]

_KAFKA = "4.4.0"
_LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.password": "test"}
_TRIED = (Operation.WRITE, Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS, Operation.ALTER, Operation.CREATE)


@pytest.fixture(scope="module")
def decided():
    """2,000 questions, each with Kafka's verdict. As in Kafka's controller, the cluster's Create and Delete count."""
    needs("java")
    needs("mvn")
    rng = random.Random(44)
    questions = [draw_question(rng) for _ in range(2_000)]
    lines = []
    for question in questions:
        operation, resource, _ = right = question.right
        is_covered = resource is Resource.TOPIC and operation in (Operation.CREATE, Operation.DELETE)
        fields = question._asdict() | {"acls": list(map(attrs.asdict, question.acls))}
        second = Right(operation, Resource.CLUSTER, CLUSTER_NAME) if is_covered else right
        lines += [json.dumps(fields | asked._asdict()) for asked in (right, second)]
    quiet = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
    command = jvms.program(pathlib.Path(__file__).with_name("Authorize.java"), _KAFKA, quiet)
    ran = subprocess.run(
        command, input="\n".join(lines), capture_output=True, text=True, timeout=300, check=False
    )
    assert ran.returncode == 0, ran.stderr
    results = ran.stdout.split()
    pairs = zip(results[::2], results[1::2], strict=True)
    verdicts = [Verdict.ALLOWED if "ALLOWED" in pair else Verdict.DENIED for pair in pairs]
    return list(zip(questions, verdicts, strict=True))


def _wrong(decided):
    return [question for question, verdict in decided if question.answer().verdict is not verdict]


def test_each_answer_is_definite_and_that_of_kafkas_authorizer(decided, record_property):
    assert _wrong(decided) == []

    reasons = (question.answer().rulings[0].reason for question, _ in decided)
    counts = collections.Counter(f"{reason.verdict} by {reason.cause}" for reason in reasons)
    record_property("counts", dict(counts))
    assert len(counts) == 6
    assert min(counts.values()) >= 50


def _literal_filter(right):
    return AclFilter(resource_type=right.resource, resource_name=right.name, pattern_type=Pattern.LITERAL)


@pytest.mark.parametrize(
    ("owner", "name", "bug"),
    [
        (
            Right,
            "acl_filter",
            property(_literal_filter),
        ),
        (index, "WILDCARD_PRINCIPAL", "User:nobody"),
        (HostIndex, "matching", lambda _, client: (client,)),
    ],
    ids=["prefixes are not fetched", "User:* is ignored", "networks are ignored"],
)
def test_the_comparison_finds_a_planted_bug(decided, monkeypatch, record_property, owner, name, bug):
    monkeypatch.setattr(owner, name, bug)

    wrong = _wrong(decided)

    record_property("wrong", len(wrong))
    assert wrong


def _draw_acls(rng, topic, operation):
    """Returns ACLs for the topic and for a prefix that only it has."""
    for _ in range(rng.choice((0, 2, 4, 6))):
        name, pattern = rng.choice(((topic, Pattern.LITERAL), (topic[:-1], Pattern.PREFIXED)))
        yield kafka.AclBinding(
            kafka.ResourceType.TOPIC,
            name,
            pattern.name,
            rng.choice(("User:guest", "User:guest", "User:*", "User:other")),
            rng.choice(("*", "*", "127.0.0.1", "127.0.0.0/8", "192.0.2.1")),
            rng.choice((operation, operation, Operation.ALL, Operation.READ)).name,
            rng.choice((Permission.ALLOW, Permission.ALLOW, Permission.ALLOW, Permission.DENY)).name,
        )


def _succeeds(client, settings, operation, topic):
    try:
        match operation:
            case Operation.WRITE:
                produce(
                    settings["bootstrap.servers"], topic, ["one"], settings | {"enable.idempotence": False}
                )
                futures = {}
            case Operation.DESCRIBE:
                futures = client.describe_topics(TopicCollection([topic]))
            case Operation.DESCRIBE_CONFIGS:
                futures = client.describe_configs([kafka.ConfigResource("topic", topic)])
            case Operation.ALTER:
                futures = client.create_partitions([kafka.NewPartitions(topic, 2)], validate_only=True)
            case _:
                futures = client.create_topics([kafka.NewTopic(topic, 1, 1)], validate_only=True)
        _results(futures)
    except (NotDelivered, KafkaException) as error:
        if KafkaError(KafkaError.TOPIC_AUTHORIZATION_FAILED).name() not in str(error):
            raise
        return False
    return True


def _results(futures):
    return [future.result(60) for future in futures.values()]


@pytest.mark.parametrize("kind", [Kind.KAFKA, Kind.QUORATE])
def test_a_real_client_agrees(tmp_path, record_property, kind):
    needs("java")
    needs("mvn")
    rng = random.Random(50)
    questions = {f"t{number}.x": _TRIED[number % len(_TRIED)] for number in range(50)}
    acls = {acl for topic, operation in questions.items() for acl in _draw_acls(rng, topic, operation)}
    with kraft_cluster(tmp_path, _KAFKA, logins=True, controller_kind=kind) as kraft:

        def run(line, servers=kraft.bootstrap):
            return call_main(*line.split(), "--bootstrap", servers, "--timeout", "60", *kraft.login())

        common = _LOGIN | {"bootstrap.servers": kraft.bootstrap}
        settings = common | {"sasl.username": "guest"}
        admin, guest = kafka.AdminClient(common | {"sasl.username": "admin"}), kafka.AdminClient(settings)
        existing = (topic for topic, operation in questions.items() if operation is not Operation.CREATE)
        _results(admin.create_topics([kafka.NewTopic(topic, 1, 1) for topic in existing]))
        _results(admin.create_acls(list(acls)))
        wait_until(lambda: f"{len(acls)} ACLs" in run("acls list").out, "the broker has the ACLs")

        counts = collections.Counter()
        for number, (topic, operation) in enumerate(questions.items()):
            # A producer cannot find a topic that it may not describe.
            named = "Write,Describe" if operation is Operation.WRITE else operation.name
            line = f"acls check --principal User:guest --host 127.0.0.1 --topic {topic} --operation {named}"
            ran = run(line, kraft.bootstrap_controllers if number % 2 else kraft.bootstrap)
            assert ran.code == (0 if _succeeds(guest, settings, operation, topic) else 10), ran.transcript
            counts[ran.code] += 1
        record_property("counts", dict(counts))
        assert min(counts[0], counts[10]) >= 10

        hidden = run("acls check --principal User:admin --operation Read --topic other").checked(10)
        assert "denied, unless this principal is a super user" in hidden.out
