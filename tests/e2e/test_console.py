"""The console's dialogs and printed commands work from any directory, and without the broker in --bootstrap."""

import contextlib
import shlex

import pytest

from tests.rigs.browser import served_command
from tests.rigs.commands import quorate
from tests.rigs.console import ConsoleClient
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


async def test_changes_and_their_undo_outlive_the_bootstrap_broker(make_cluster, in_the_clear, tmp_path):
    (tmp_path / "admin.properties").write_text("client.id=operator\n")
    async with make_cluster(controllers=1, brokers=2) as cluster:
        first, second = (str(broker.files.address) for broker in cluster.brokers)
        with contextlib.ExitStack() as stack:
            with contextlib.chdir(tmp_path):
                options = ("--bootstrap", first, "--command-config=admin.properties", "--allow-changes")
                console = ConsoleClient(stack.enter_context(served_command("console", *options)))
            assert not any(text in console.text("") for text in (first, "admin.properties"))
            console.apply(action="create", topic="orders", **{"replication-factor": 2})

            cluster.brokers[0].kill()
            assert "(changed)" in console.apply(
                action="config", topic="orders", key="segment.ms", value=9999999
            )

            def undo():
                steps = console.get("history", kind="config")["steps"]
                return next(
                    (step["changes"][0]["restore"] for step in steps if step["changes"][0]["topic"]), None
                )

            command = f"{wait_until(undo, 'the change is shown')} {console.get('status')['cluster_options']}"
            assert f"--bootstrap={second} " in command
            assert "Made 1 change" in quorate(*shlex.split(command)[1:], "--yes").checked().out

            quorate("guardrails", "set", "protect.topic.orders", "--bootstrap", second).checked()
            refusal = console.post("preview", {"action": "delete", "topic": "orders"})["error"]["what"]
            assert "`quorate guardrails remove protect.topic.orders --bootstrap" in refusal
            assert "--dry-run" not in refusal
