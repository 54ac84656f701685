"""The warnings about protected topics that inherit dynamic defaults, compared with the controller's guard."""

import itertools
import re
import shlex
from types import SimpleNamespace

import pytest

from quorate.admin.client.guardrail_pins import inheritance_warnings
from quorate.controller.handlers.configs import config_record
from quorate.metadata.configs.effective import (
    NodeConfigs,
    cluster_default_configs,
    effective_broker_configs,
    effective_topic_configs,
)
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.protocol.configs import (
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from tests.controller.cluster_state import ClusterState
from tests.controller.handlers.config_requests import BROKER, SET, TOPIC, alter, resource

WEEK = 604_800_000
RETENTION, POLICY, TIME = "log.retention.ms", "log.cleanup.policy", "log.message.timestamp.type"


class Brokers:
    """A session with brokers 1 and 2. A `rejecting` one describes what it stores, but applies its static configs."""

    def __init__(self, cluster, first=None, own=None, *, static=None, rejecting=False, topics=("orders",)):
        self.cluster, self.first, self.own = cluster, first or {}, own or {}
        self.static, self.rejecting, self.topics = static or {}, rejecting, topics

    async def write(self, request):
        if request.resources[0].resource_type == BROKER:
            return response([("", cluster_default_configs(self.cluster))])
        configs = effective_topic_configs(self.own, NodeConfigs())
        return response((topic.resource_name, configs) for topic in request.resources)

    async def call_each(self, nodes, request_for):
        return {id: self._describe(id, request_for(id).resources[0].configuration_keys) for id in nodes}

    def _describe(self, id, keys):
        own = self.first if id == 1 else {}
        stored = NodeConfigs(broker_dynamic=own, cluster_dynamic=self.cluster, static=self.static)
        applied = NodeConfigs(static=self.static) if self.rejecting and id == 1 else stored
        configs = [
            SimpleNamespace(
                name=config.name, value=in_effect.value, source=config.source, synonyms=config.synonyms
            )
            for config, in_effect in zip(
                *(effective_broker_configs(node, keys) for node in (stored, applied)), strict=True
            )
        ]
        return response([(str(id), configs)])

    async def warnings(self, running=(1, 2)):
        return await inheritance_warnings(self, self.topics, (1, 2), dict.fromkeys(running))

    def verdict_on(self, pairs):
        state = ClusterState()
        state.add_broker(1)
        state.add_broker(2)
        state.add_topic("orders", [1])
        cluster = {**self.cluster, GuardrailKind.PROTECT_TOPIC.key("orders"): "true"}
        for holder, values in (
            ((BROKER, ""), cluster),
            ((BROKER, "1"), self.first),
            ((TOPIC, "orders"), self.own),
        ):
            state.replay(config_record(*holder, *entry) for entry in values.items())
        entries = re.findall(r"([a-z.]+)=(\[.*?\]|[^,]*)", pairs)
        return alter(
            state, resource(TOPIC, "orders", *((SET, key, text.strip("[]")) for key, text in entries))
        )[0]


def response(described):
    def entry(config):
        return DescribeConfigsResourceResult(
            name=config.name,
            value=config.value,
            config_source=config.source,
            read_only=False,
            is_sensitive=False,
            synonyms=config.synonyms,
        )

    return DescribeConfigsResponse(
        results=tuple(
            DescribeConfigsResult(resource_type=0, resource_name=name, configs=tuple(map(entry, configs)))
            for name, configs in described
        )
    )


def commands(warnings):
    return [shlex.split(command) for command in re.findall("`(.*?)`", "\n".join(warnings))]


@pytest.mark.parametrize(
    ("brokers", "pairs"),
    [
        (Brokers({RETENTION: "9"}, static={"log.retention.hours": "2"}), "retention.ms=9"),
        (
            Brokers({RETENTION: "9"}, static={"log.retention.hours": "2"}, rejecting=True),
            "retention.ms=7200000",
        ),
        (Brokers({RETENTION: "-1"}, rejecting=True), "retention.ms=-1"),
        (Brokers({RETENTION: "9"}, {RETENTION: "10"}), "retention.ms=10"),
        (Brokers({RETENTION: "9"}, {RETENTION: f"{2 * WEEK}"}, rejecting=True), f"retention.ms={2 * WEEK}"),
        (Brokers({}, {RETENTION: " -5"}), "retention.ms=-1"),
        (Brokers({RETENTION: "${env:MS}"}, {RETENTION: "-1"}), "retention.ms=-1"),
        (Brokers({"log.retention.bytes": "9"}, own={"retention.ms": "1"}), "retention.bytes=9"),
        (
            Brokers({POLICY: "compact", RETENTION: "9", "log.cleaner.delete.retention.ms": "5"}),
            "cleanup.policy=[compact],delete.retention.ms=5",
        ),
        (Brokers({POLICY: "delete,compact"}, {POLICY: "compact, delete"}), "cleanup.policy=[compact,delete]"),
        (Brokers({RETENTION: "9"}, {POLICY: "compact"}, {"cleanup.policy": "delete"}), "retention.ms=9"),
        (Brokers({TIME: "LogAppendTime"}, rejecting=True), "message.timestamp.type=LogAppendTime"),
    ],
)
async def test_the_command_pins_the_safest_values_and_the_guard_accepts_it(brokers, pairs):
    assert commands(await brokers.warnings()) == [
        ["quorate", "configs", "alter", "--topic=orders", "--add-config", pairs]
    ]
    assert brokers.verdict_on(pairs) is ErrorCode.none


@pytest.mark.parametrize(
    ("brokers", "running", "reason"),
    [
        (Brokers({RETENTION: "9"}), (1,), "could not ask broker 2"),
        (Brokers({RETENTION: "9"}), (), "could not ask broker 1, 2"),
        (Brokers({POLICY: "compact"}, rejecting=True), (1, 2), "cleanup.policy differ"),
        (Brokers({POLICY: "compact"}, {POLICY: "compact,delete"}), (1, 2), "cleanup.policy differ"),
        (Brokers({RETENTION: "${env:MS}"}, {RETENTION: "9"}), (1, 2), "unreadable"),
        (Brokers({}, {RETENTION: "9"}), (1, 2), f"lift the protection while you set retention.ms={WEEK}"),
    ],
)
async def test_a_topic_is_named_without_a_command_if_none_is_safe_and_accepted(brokers, running, reason):
    warnings = await brokers.warnings(running)
    assert warnings[0].startswith("protected topic orders inherits")
    assert reason in warnings[-1]
    assert commands(warnings) == []


@pytest.mark.parametrize(
    "brokers",
    [
        Brokers({}, static={RETENTION: "9"}),
        Brokers({RETENTION: "9"}, own={"retention.ms": "1"}),
        Brokers({RETENTION: "9"}, own={"cleanup.policy": "compact"}),
        Brokers({TIME: "CreateTime", "unclean.leader.election.enable": "false", "log.roll.ms": "9"}),
    ],
)
async def test_a_topic_that_needs_no_dynamic_default_is_not_named(brokers):
    assert await brokers.warnings() == []


async def test_many_topics_are_split_among_commands():
    topics = [f"t{number:03}" for number in range(250)]
    named = [
        command[3].removeprefix("--topic=").split(",")
        for command in commands(await Brokers({RETENTION: "9"}, topics=topics).warnings())
    ]
    assert [*map(len, named)] == [100, 100, 50]
    assert [*itertools.chain(*named)] == topics
