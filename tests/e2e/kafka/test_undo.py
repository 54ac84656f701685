"""`history restore` repairs a cluster of Kafka brokers while they run, under Kafka's controllers and Quorate's."""

import contextlib
import datetime
import re
import shlex

import pytest

from tests.deploy.terminal import Terminal, steps_of
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.kafka.kraft import kraft_cluster
from tests.e2e.kafka.messages import NotDelivered, everything, produce
from tests.rigs.commands import quorate
from tests.rigs.nodes import Kind
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_TIME = re.compile(r"\d{4}-\d\d-\d\d \S+")
_GUEST = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "guest",
    "sasl.password": "test",
    "enable.idempotence": False,  # without any ACL, the request for a producer id would fail first
    "message.timeout.ms": 20_000,
}


@pytest.mark.full
@pytest.mark.parametrize(
    ("kind", "version"), [(Kind.KAFKA, VERSIONS[-1]), (Kind.KAFKA, VERSIONS[0]), (Kind.QUORATE, VERSIONS[-1])]
)
def test_a_producer_gets_its_acls_back_and_a_topic_its_retention(tmp_path, kind, version):
    settings = {"log.retention.hours": "72"}
    with kraft_cluster(
        tmp_path, version, logins=True, controller_kind=kind, broker_settings=settings
    ) as cluster:

        def run(line, at=cluster.bootstrap, code=0):
            return (
                quorate(*line.split(), "--bootstrap", at, *cluster.login()).noted_in(tmp_path).checked(code)
            )

        def can_produce():
            try:
                produce(cluster.bootstrap, "orders", ["one"], _GUEST)
            except NotDelivered as error:
                if "TOPIC_AUTHORIZATION_FAILED" not in str(error):
                    raise
                return False
            return True

        def retentions():
            described = run("configs describe --topic orders,audit --all --json").json()["resources"]
            return [
                one["value"]
                for topic in described
                for one in topic["configs"]
                if one["name"] == "retention.ms"
            ]

        run("topics create --topic orders --config retention.ms=86400000")
        run("topics create --topic audit")
        run("acls add --producer --topic orders --allow-principal User:guest")
        run("quotas alter --user guest --add-config producer_byte_rate=1000000")
        wait_until(can_produce, "the producer is allowed")
        run(f"snapshot save {tmp_path / 'backup'}")
        offset = run(f"history diff --backup {tmp_path / 'backup'} --json").json()["from"]["offset"]

        run("acls remove --topic orders --yes")
        run("configs alter --topic orders,audit --add-config retention.ms=60000")
        run("quotas alter --user guest --add-config consumer_byte_rate=5 --delete-config producer_byte_rate")
        wait_until(lambda: not can_produce(), "the producer is denied")
        wait_until(lambda: retentions() == ["60000", "60000"], "the retention is short")

        run(f"history restore --at {offset} --topic orders --yes")
        wait_until(can_produce, "the producer works again")
        wait_until(lambda: retentions() == ["86400000", "60000"], "orders has its retention")

        # Through a controller, and from a backup. The topic inherits the broker's static default again.
        run(f"history restore --backup {tmp_path / 'backup'} --all --yes", cluster.bootstrap_controllers)
        wait_until(lambda: retentions() == ["86400000", "259200000"], "audit has its retention")
        run(f"history diff --at {offset} --check")
        assert run(f"history show --since {offset + 1} --kind broker --json").json()["changes"] == []


def test_the_commands_of_the_page_bring_back_an_acl_and_a_retention(tmp_path):
    """Only the address and the times are replaced. Kafka's controller leads."""
    with kraft_cluster(tmp_path, VERSIONS[-1]) as cluster, contextlib.ExitStack() as stack:

        def run(line):
            return quorate(*line.split(), "--bootstrap", cluster.bootstrap).noted_in(tmp_path).checked()

        def state():
            return run("acls list --json").json(), run("configs describe --topic orders --json").json()

        def now():
            return f"'{datetime.datetime.now().astimezone().isoformat()}'"

        run("topics create --topic orders --config retention.ms=604800000")
        began = now()
        run("acls add --topic orders --allow-principal User:app --operation Write")
        wait_until(lambda: state()[0]["acls"], "the broker has the ACL")
        before, intact = state(), now()
        run("acls remove --topic orders --yes")
        run("configs alter --topic orders --add-config retention.ms=60000")
        wait_until(lambda: "60000" in str(state()), "the retention is short")

        terminal = Terminal("operator", tmp_path, stack)
        names = {"broker-1:9092": cluster.bootstrap, "09:45": began, "09:55": intact}
        for step in (
            *steps_of("undo.md", "Before you start"),
            *steps_of("undo.md", "Restore the earlier values"),
        ):
            terminal.follow(step.replace(names)._replace(shown=_TIME.sub("…", step.shown)))
        wait_until(lambda: state() == before, "the ACL and the retention are back")


def _printed_commands(text):
    return [shlex.split(line)[1:] for line in text.splitlines() if line.lstrip().startswith("quorate ")]


@pytest.mark.full
@pytest.mark.parametrize("kind", [Kind.KAFKA, Kind.QUORATE])
def test_the_printed_commands_repair_all_that_a_script_has_broken_but_a_user(tmp_path, kind):
    with kraft_cluster(tmp_path, VERSIONS[-1], controller_kind=kind, brokers=3) as cluster:

        def follow(*arguments):
            return quorate(*arguments, cwd=tmp_path).noted_in(tmp_path)

        def run(line, code=0):
            return follow(*line.split(), "--bootstrap", cluster.bootstrap).checked(code)

        def replicas():
            return [
                partition["replicas"]
                for partition in run("topics describe --json").json()["topics"][0]["partitions"]
            ]

        run("topics create --topic orders --partitions 2 --replication-factor 3 --config flush.ms=9")
        run("configs alter --broker-defaults --add-config log.retention.ms=2592000000")
        broker, before = replicas()[0][0], replicas()
        run(f"configs alter --broker {broker} --add-config log.roll.ms=86400000")
        run("acls add --producer --topic orders --allow-principal User:app")
        run("acls add --cluster --operation Describe --allow-principal User:app")
        run("quotas alter --user app --add-config producer_byte_rate=1000000")
        run("users create --user app --user other --password secret")
        values = [f"message-{number}" for number in range(200)]
        produce(cluster.bootstrap, "orders", values)
        intact = datetime.datetime.now().astimezone().isoformat()

        run("acls remove --topic orders --cluster --yes")
        run("acls add --topic orders --deny-principal User:app")
        run("configs alter --topic orders --add-config retention.ms=604800000,flush.ms=1")
        run("configs alter --broker-defaults --add-config log.retention.ms=3600000,log.cleaner.threads=2")
        run(f"configs alter --broker {broker} --add-config log.roll.ms=3600000")
        run("quotas alter --user app --add-config producer_byte_rate=5")
        run("topics alter --topic orders --replication-factor 2 --yes")
        run("users delete --user app --yes")

        for _ in range(6):
            output = follow(
                "history", "restore", "--at", intact, "--all", "--yes", "--bootstrap", cluster.bootstrap
            ).out
            pending = _printed_commands(output)
            if not pending:
                break
            while pending:
                command = pending.pop(0)
                asks = command[:2] in (["history", "restore"], ["topics", "alter"])
                if "verify" in command:
                    wait_until(lambda command=command: follow(*command).code == 0, "the move ends")
                elif command[:2] == ["history", "diff"]:
                    pending += _printed_commands(follow(*command).checked().out)
                else:
                    follow(*command, *["--yes"] * asks).checked()
        assert "User app removed" in output
        remaining = run(f"history diff --at {intact} --json").json()["changes"]
        assert ([(change["kind"], change["name"]) for change in remaining], replicas()) == (
            [("user", "app")],
            before,
        )
        assert sorted(everything(cluster.bootstrap, "orders", 2)) == sorted(values)
