from unittest.mock import AsyncMock

import pytest

from quorate.console import partition_list
from quorate.console.actions import Actions, plan
from quorate.console.query import Query
from quorate.metadata.command_errors import Refused
from quorate.metadata.explained import ExplainedError
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import TopicRecord
from tests.history.logs import Log, config


@pytest.mark.parametrize(
    "form",
    [
        {"action": "storage"},
        {"action": "delete", "topic": "a,b"},
        {"action": "delete", "topic": ".*"},
        {"action": "config", "topic": "", "key": "retention.ms", "value": "1"},
        {"action": "config", "key": "ssl.key.password", "value": "hunter2"},
        {"action": "config", "key": "log.retention.ms", "value": "1],ssl.key.password=[hunter2"},
        {"action": "create", "topic": "a", "configs": "retention.ms=1"},
        {"action": "create", "topic": "a", "configs": [{"key": "retention.ms"}]},
        {"action": "create", "topic": "a", "configs": [{"key": "password", "value": "hunter2"}]},
        {"action": "reassign", "topic": "a", "partition": 0, "replicas": ""},
        {"action": "elect", "topic": "a", "election-type": "unclean"},
    ],
)
def test_an_invalid_or_unsafe_form_is_rejected(form):
    with pytest.raises(ExplainedError) as caught:
        plan(form)
    assert "hunter2" not in caught.value.text()


def test_the_config_form_brackets_a_list_and_deletes_an_empty_value():
    form = {"action": "config", "key": "log.cleanup.policy"}
    assert plan(form).args[2:] == ["--broker-defaults", "--delete-config=log.cleanup.policy"]
    assert (
        plan(form | {"value": "compact,delete"}).args[3] == "--add-config=log.cleanup.policy=[compact,delete]"
    )


@pytest.mark.parametrize("action", ["delete", "elect"])
async def test_deletion_and_unclean_election_need_the_topic_name_as_confirmation(action):
    form = {"action": action, "topic": "orders", "partition": 0, "election-type": "unclean"}
    with pytest.raises(Refused, match="type orders to confirm"):
        await Actions(AsyncMock(return_value=["--help"])).apply(
            form | {"confirmation": "yes"}, MetadataImage.EMPTY
        )


@pytest.mark.parametrize("action", ["delete", "alter", "config", "elect", "reassign", "cancel"])
def test_no_form_acts_on_another_topic_than_the_page_showed(action):
    def image():
        return log.history().window().steps[-1].state.image

    log = Log()
    log.create("orders")
    (row, *_) = partition_list.partitions(Query(log.history().window(), {}))["rows"]
    form = {"action": action, "election-type": "unclean", "key": "retention.ms", "value": "1"} | row
    form["partitions"] = 2
    assert plan(form, image()).args

    log.delete("orders")
    with pytest.raises(Refused, match="was deleted after"):
        plan(form, image())
    log.write(TopicRecord(name="orders", topic_id=log.topic_id("another")))
    with pytest.raises(Refused, match="created again"):
        plan(form, image())


@pytest.mark.parametrize(
    ("form", "message"),
    [
        ({"action": "alter", "partitions": " "}, "The partitions field is empty."),
        ({"action": "create", "partitions": "many"}, "The partitions field is not valid."),
        ({"action": "create", "replication-factor": "3x"}, "The replication-factor field is not valid."),
    ],
)
def test_a_bad_number_is_reported_in_the_words_of_the_form(form, message):
    with pytest.raises(ExplainedError, match=message):
        plan(form | {"topic": "orders"})


@pytest.mark.parametrize(
    ("name", "value", "warning"),
    [
        (
            "protect.topic.orders",
            "",
            "This lifts the guardrail protect.topic.orders=true, which protects topic orders.",
        ),
        (
            "max.partitions",
            "99",
            "This changes the guardrail max.partitions=9, which caps the partitions of the cluster.",
        ),
        ("max.partitions", "9", ""),
        ("protect.topic.other", "", ""),
        ("protect.topic.other", "true", ""),
    ],
)
def test_a_broker_config_that_is_a_guardrail_comes_with_a_warning(name, value, warning):
    log = Log()
    for key, text in (("protect.topic.orders", "true"), ("max.partitions", "9")):
        log.write(config("", f"quorate.guard.{key}", text, BROKER))

    form = {"action": "config", "broker": "", "key": f"quorate.guard.{name}", "value": value}
    assert plan(form, log.image()).warning == warning
