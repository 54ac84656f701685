import pytest

from quorate.admin.cli.errors import CommandError, Refused
from quorate.admin.console.actions import Actions, plan


@pytest.mark.parametrize(
    "form",
    [
        {"action": "storage"},
        {"action": "delete", "topic": "a,b"},
        {"action": "delete", "topic": ".*"},
        {"action": "config", "topic": "", "key": "retention.ms", "value": "1"},
        {"action": "config", "key": "ssl.key.password", "value": "hunter2"},
        {"action": "config", "key": "log.retention.ms", "value": "1],ssl.key.password=[hunter2"},
        {"action": "reassign", "topic": "a", "partition": 0, "replicas": ""},
        {"action": "elect", "topic": "a", "election-type": "unclean"},
    ],
)
def test_a_form_that_could_do_more_than_it_says_is_refused(form):
    with pytest.raises(CommandError) as refusal:
        plan(form)
    assert "hunter2" not in refusal.value.text()


def test_a_list_is_one_value_and_an_empty_value_removes():
    form = {"action": "config", "key": "log.cleanup.policy"}
    assert plan(form).words[2:] == ["--broker-defaults", "--delete-config=log.cleanup.policy"]
    assert (
        plan(form | {"value": "compact,delete"}).words[3]
        == "--add-config=log.cleanup.policy=[compact,delete]"
    )


@pytest.mark.parametrize("action", ["delete", "elect"])
async def test_what_may_lose_messages_needs_the_topics_name(action):
    form = {"action": action, "topic": "orders", "partition": 0, "election-type": "unclean"}
    with pytest.raises(Refused, match="type orders to confirm"):
        await Actions(["--help"]).apply(form | {"confirmation": "yes"})
