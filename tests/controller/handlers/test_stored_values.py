"""A Kafka controller stores any text as a broker config. No such value may make a request or an election fail."""

import pytest

from quorate.controller.handlers.configs import config_record
from quorate.controller.handlers.topics import create_topics
from quorate.metadata.configs.effective import effective_topic_configs
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import Kind
from quorate.metadata.isr_conditions import parse_min_isr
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
    cluster.replay(config_record(BROKER, "", key, text) for key in [*defaults, *map(Kind.key, Kind)])
    cluster.replay(config_record(TOPIC, "orders", key, text) for key in TOPIC_KEYS)
    cluster.replay([config_record(BROKER, "", Kind.PROTECT_TOPIC.key("orders"), "true")])

    context = cluster.context()
    assert context.min_isr("orders") == context.min_isr("new") == MIN_ISRS[text]
    assert not context.unclean_election_allowed("orders")
    assert context.leads_last == frozenset()
    assert effective_topic_configs({}, context.node_configs())
    (created,) = cluster.run(create_topics, create("new")).topics
    assert created.error_code is ErrorCode.none or "guardrail" in created.error_message
    safest = [(SET, "retention.ms", "-1"), (SET, "min.insync.replicas", "3")]
    assert alter(cluster, resource(TOPIC, "orders", *safest)) == [ErrorCode.none]
