"""A Kafka controller stores any text as a broker config. No such value may make a request or an election fail."""

import attrs
import pytest

from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.configs import config_record
from quorate.controller.handlers.topics import create_topics
from quorate.metadata.configs.effective import effective_topic_configs
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.protocol.topics import CreatableTopicConfig
from tests.controller.cluster_state import ClusterState
from tests.controller.handlers.config_requests import BROKER, SET, TOPIC, alter, resource
from tests.controller.stepped_controller import create

MIN_ISRS = {
    "2": 2, " 2\x1f": 2, "\x002": 2, "+2": 2, "\u0662": 2, "0" * 5000 + "2": 2, "2147483647": 2**31 - 1,
    "2147483648": 1, "9" * 4299: 1, "9" * 5000: 1, "\u00b2": 1, "\U0001d7d0": 1, "2\u00a0": 1, "2_0": 1, "2.0": 1,
    "++2": 1, "-2": 1, "0": 1, "": 1, "${env:VALUE}": 1,
}  # fmt: skip
"""What a broker makes of each text: `Integer.parseInt(text.trim())`, or the default."""
TEXTS = pytest.mark.parametrize("text", MIN_ISRS, ids=lambda text: f"{text[:12]!a}-{len(text)}")


@TEXTS
def test_min_isr_is_parsed_as_a_broker_does(text):
    assert parse_min_isr(text) == MIN_ISRS[text]


@TEXTS
@pytest.mark.parametrize("synonym", [0, -1])
def test_no_stored_value_makes_a_request_fail(text, synonym):
    cluster = ClusterState()
    for id in (1, 2, 3):
        cluster.add_broker(id)
    cluster.add_topic("orders", [1, 2, 3])
    defaults = [key.synonyms[synonym].name for key in TOPIC_KEYS.values() if key.synonyms]
    cluster.replay(
        config_record(BROKER, "", key, text) for key in [*defaults, *map(GuardrailKind.key, GuardrailKind)]
    )
    cluster.replay(config_record(TOPIC, "orders", key, text) for key in TOPIC_KEYS)
    cluster.replay([config_record(BROKER, "", GuardrailKind.PROTECT_TOPIC.key("orders"), "true")])

    context = cluster.context()
    assert context.min_isr("orders") == context.min_isr("new") == MIN_ISRS[text]
    assert not context.unclean_election_allowed("orders")
    assert context.leads_last == frozenset()
    assert effective_topic_configs({}, context.node_configs())
    (created,) = cluster.run(create_topics, create("new")).topics
    assert created.error_code is ErrorCode.none or "guardrail" in created.error_message
    safest = [(SET, "retention.ms", "-1"), (SET, "min.insync.replicas", "3")]
    assert alter(cluster, resource(TOPIC, "orders", *safest)) == [ErrorCode.none]


UNCLEAN = "unclean.leader.election.enable"
WITH_BLANKS = pytest.mark.parametrize(
    ("key", "text", "stored"),
    [("min.insync.replicas", "2 ", "2"), (UNCLEAN, "\ttrue\r\n", "true"), ("retention.ms", "5 ", "5 ")],
)


@WITH_BLANKS
def test_a_new_topic_stores_no_blanks_that_a_kafka_controller_would_misread(key, text, stored):
    cluster = ClusterState()
    cluster.add_broker(1)
    topic = attrs.evolve(create("new").topics[0], configs=(CreatableTopicConfig(name=key, value=text),))

    cluster.run(create_topics, attrs.evolve(create(), topics=(topic,)))

    assert cluster.image.configs.of(TOPIC, "new")[key] == stored


@WITH_BLANKS
def test_a_change_stores_no_blanks_that_a_kafka_controller_would_misread(key, text, stored):
    cluster = ClusterState()
    cluster.add_broker(1)
    cluster.add_topic("orders", [1])

    assert alter(cluster, resource(TOPIC, "orders", (SET, key, text))) == [ErrorCode.none]
    assert cluster.image.configs.of(TOPIC, "orders")[key] == stored
    end = cluster.next_offset
    alter(cluster, resource(TOPIC, "orders", (SET, key, text)))
    assert cluster.next_offset == end


@pytest.mark.parametrize(("text", "is_allowed"), [("TRUE", True), ("true ", False)])
def test_a_stored_blank_disables_unclean_elections_as_in_kafka(text, is_allowed):
    cluster = ClusterState()
    cluster.replay([config_record(BROKER, "", UNCLEAN, text)])
    assert cluster.context().unclean_election_allowed("orders") is is_allowed


def test_a_blank_at_the_end_of_a_line_in_the_controllers_file_changes_nothing(tmp_path):
    file = tmp_path / "controller.properties"
    file.write_text(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://localhost:9093\n"
        "controller.listener.names=CONTROLLER\n"
        f"controller.quorum.bootstrap.servers=localhost:9093\nmetadata.log.dir={tmp_path}\n{UNCLEAN}=true \n"
    )
    cluster = ClusterState(config=ControllerConfig.load(file, {})[0])
    assert cluster.context().unclean_election_allowed("orders")
