"""`quorate brokers drain` on a running cluster, through its brokers and through its controllers."""

import pytest

from tests.admin.commands.documented_json import check_documented


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_a_drain_is_planned_confirmed_and_carried_out(ask, settled, topic, tmp_path):
    assert ask(f"topics create --topic {topic} --replica-assignment 101,102,101")[0] == 0
    settled(f"topics describe --topic {topic}", lambda _: True)

    code, planned = ask("brokers drain --id 101 --dry-run")
    assert (code, planned["state"]) == (0, "planned")
    assert [(move["partition"], move["replicas"]) for move in planned["partitions"]] == [
        (0, [102]),
        (2, [102]),
    ]
    code, unconfirmed = ask("brokers drain --id 101")
    assert (code, unconfirmed["error"]["why"]) == (2, "--yes is not given")

    code, drained = ask("brokers drain --id 101 --throttle 1000000 --batch-size 1 --yes")

    assert (code, drained["state"], drained["partitions"]) == (0, "drained", planned["partitions"])
    check_documented("brokers drain", drained)
    settled("brokers describe --id 101", lambda found: found["brokers"][0]["holds"] == 0)
    for entity in (f"--topic {topic}", "--broker 101", "--broker 102"):
        settled(f"configs describe {entity}", lambda found: "throttled" not in str(found))
    assert not [*tmp_path.iterdir()]


@pytest.mark.parametrize(
    ("words", "code", "what"),
    [
        ("--id 999 --yes", 1, "Broker 999 is not listed"),
        ("--id 101 --to 999 --yes", 1, "Not all brokers of --to"),
        ("--id 101 --to 101,102", 2, "Invalid --to"),
        ("--id 101 --cancel", 1, "There is no interrupted drain"),
        ("--id 101 --state-file missing/state.json", 1, "The state file cannot be written"),
    ],
)
def test_a_drain_with_a_wrong_option_is_refused(ask, words, code, what):
    found, document = ask(f"brokers drain {words}")
    assert found == code
    assert document["error"]["what"].startswith(what)
