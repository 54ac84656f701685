"""`quorate migrate status|run|finalize|rollback|rehearse`: on a real controller beside a real tree of Kafka 3.9, both
in this process; texts, documents and exit codes."""

import contextlib
import json
import pathlib
import random
import re
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs
import pytest
import structlog
import trio

from quorate.cli.entry import main
from quorate.controller.config import ControllerConfig
from quorate.controller.main import run_controller
from quorate.controller.migration.ownership import ClaimZnodes
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest, BrokerRegistrationRequest, Feature
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.zookeeper.kafka_znodes.nodes import MigrationZnode, encode_migration
from quorate.zookeeper.tree import all_znodes
from quorate.zookeeper.tree_dump import Dump, dump_lines
from tests.cli.command import check_golden
from tests.cli.commands.documented_json import EXAMPLES
from tests.extremes.large_requests import plugin_configs
from tests.rigs import commands
from tests.rigs.json_examples import members
from tests.rigs.ports import PORTS
from tests.rigs.waiting import wait_until
from tests.zookeeper.faulty import FaultyServer
from tests.zookeeper.kafka_znodes.trees import (
    ARTEFACTS,
    SECRET,
    healthy_and,
    real,
    with_lightweight_brokers,
)

pytestmark = pytest.mark.e2e

_UP_WITHIN_S = 30
_TRIES = 600


@attrs.define
class RunningQuorum:
    """A quorum of one, formatted for a tree's cluster, and that tree."""

    port: int
    server: FaultyServer
    token: trio.lowlevel.TrioToken

    def call(self, request):
        async def ask():
            async with open_client((Address("127.0.0.1", self.port),)) as client:
                return await client.call_controller(request, 10_000)

        return trio.run(ask)

    epochs: dict[int, int] = attrs.Factory(dict)

    def register(self, *broker_ids, migrating=True, lightweight=True):
        """Registers and unfences brokers. One that is already registered shuts down first."""
        for broker_id in broker_ids:
            if broker_id in self.epochs:
                self._leave(broker_id)
            request = BrokerRegistrationRequest(
                broker_id=broker_id,
                cluster_id=_cluster_id(),
                incarnation_id=uuid.uuid4(),
                features=(
                    Feature(name="metadata.version", min_supported_version=1, max_supported_version=30),
                    *[Feature(name=LIGHTWEIGHT, min_supported_version=1, max_supported_version=1)]
                    * lightweight,
                ),
                log_dirs=(uuid.uuid4(),),
                is_migrating_zk_broker=migrating,
            )
            registered = self.call(request)
            assert registered.error_code.value == 0, registered
            beat = BrokerHeartbeatRequest(
                broker_id=broker_id, broker_epoch=registered.broker_epoch, current_metadata_offset=2**62
            )
            assert self.call(beat).error_code.value == 0
            self.epochs[broker_id] = registered.broker_epoch

    def _leave(self, broker_id):
        beat = BrokerHeartbeatRequest(
            broker_id=broker_id,
            broker_epoch=self.epochs[broker_id],
            current_metadata_offset=2**62,
            want_shut_down=True,
        )
        assert any(self.call(beat).should_shut_down for _ in range(_TRIES))

    def write(self, path, data):
        """Creates a znode, or deletes one (None), as another client."""
        done = threading.Event()

        async def write():
            session = self.server.connect()
            if data is None:
                await session.delete(path)
            else:
                await session.create(path, data)
            done.set()

        self.token.run_sync_soon(trio.lowlevel.spawn_system_task, write)
        assert done.wait(10)


def _cluster_id():
    return json.loads(real("small")["/cluster/id"].data)["id"]


@contextlib.asynccontextmanager
async def _session(server):
    session = server.connect()
    try:
        yield session
    finally:
        session.close()


@pytest.fixture
def quorum(tmp_path):
    settings = {
        "zookeeper.metadata.migration.enable": "true",
        "zookeeper.connect": "embedded",
        "broker.session.timeout.ms": "3600000",
        "password.encoder.secret": SECRET,
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:ANONYMOUS",
    }
    wanted = ClusterSpec(
        controllers=1,
        brokers=0,
        controller_settings=settings,
        cluster_id=_cluster_id(),
        first_controller_id=3000,
    )
    files = lay_out(tmp_path / "cluster", PORTS, random.Random(), wanted)
    server = FaultyServer(with_lightweight_brokers(real("small")))
    started, made, stops = threading.Event(), [], []

    async def serve():
        stop = trio.Event()
        config, _ = ControllerConfig.load(files.controllers[0].config, {})
        async with trio.open_nursery() as nursery:
            await nursery.start(
                partial(run_controller, config, stop=stop, zookeeper=partial(_session, server))
            )
            token = trio.lowlevel.current_trio_token()
            made.append(RunningQuorum(files.controllers[0].port, server, token))
            stops.append(stop)
            started.set()

    thread = threading.Thread(target=trio.run, args=(serve,))
    with structlog.testing.capture_logs():
        thread.start()
        assert started.wait(_UP_WITHIN_S)
        yield made[0]
        made[0].token.run_sync_soon(stops[0].set)
        thread.join(_UP_WITHIN_S)
    assert not thread.is_alive()


@pytest.fixture
def quorate(monkeypatch, quorum):
    """Runs a command against the quorum."""
    monkeypatch.setenv("QUORATE_BOOTSTRAP", f"127.0.0.1:{quorum.port}")
    return _run


def _alone(*words):
    """Runs a command in a process of its own."""
    return commands.quorate("migrate", *words)


def _run(*words):
    ran = commands.call_main("migrate", *words)
    assert "Traceback" not in ran.err
    return ran


def _status_in(quorate, *states):
    """Returns the status once it is in one of these states."""
    runs = []

    def is_reached():
        ran = quorate("status", "-o", "json")
        runs.append(ran)
        return ran.code == 0 and json.loads(ran.out)["state"] in states

    wait_until(is_reached, lambda: f"not in {states}: {runs[-1]}")
    return json.loads(runs[-1].out)


def _check(name, ran):
    """Without log lines, times and offsets."""
    err = "\n".join(line for line in ran.messages.splitlines() if not re.match(r"\d{4}-\d\d-\d\dT", line))
    text = f"{ran.out}---- exit code {ran.code}\n{err}\n"
    for pattern, shown in (
        (r"\(for \d+ s\)", "(for N s)"),
        (r"in \d+ ms", "in N ms"),
        (r"for \d+ ms", "for N ms"),
        (r"offset \d+", "offset N"),
        (r"127.0.0.1:\d+", "HOST:PORT"),
        (r"[0-9]+\.[0-9]+( s\))", r"N\1"),
        (r"(?m)^(copy|dual write|rollback|compare)( +)[0-9]\.[0-9]+ +", r"\1\2N  "),
    ):
        text = re.sub(pattern, shown, text)
    check_golden(f"migrate-{name}", text, {str(ARTEFACTS): "ARTEFACTS"})


# --- waiting


def test_status_names_the_brokers_that_it_waits_for(quorate, quorum):
    quorum.register(1, 3)
    _status_in(quorate, "WAIT_FOR_BROKERS")

    ran = quorate("status")

    assert ran.code == 0
    _check("status-waiting", ran)


def test_the_status_as_json_is_as_documented(quorate, quorum):
    quorum.register(1, 2, 3)
    assert quorate("run").code == 0

    document = json.loads(quorate("status", "-o", "json").out)

    assert _fixed(members(json.loads(EXAMPLES["migrate status"]))) == _fixed(members(document))


def _fixed(found):
    """Drops the members that depend on the data: categories, record types, errors, the last comparison."""
    free = (".progress.", ".copied.by_type.", ".last_error.", ".verified.", ".blockers[].", ".kept[].")
    return {one for one in found if not any(part in f"{one}." for part in free)} | {
        ".last_error",
        ".verified",
    }


# --- run


def test_run_waits_for_dual_write_and_is_idempotent(quorate, quorum):
    quorum.register(1, 2, 3)

    ran = quorate("run")

    assert ran.code == 0
    _check("run", attrs.evolve(ran, err=""))
    before = _status_in(quorate, "DUAL_WRITE")["log"]
    again = quorate("run", "-o", "json")
    assert again.code == 0
    assert json.loads(again.out)["log"]["attempt"] == before["attempt"]


def test_dual_write_rejects_a_change_that_zookeeper_cannot_store(quorate, quorum):
    quorum.register(1, 2, 3)
    assert quorate("run").code == 0

    (response,) = quorum.call(plugin_configs(40)).responses

    assert response.error_code is ErrorCode.invalid_request
    assert "all metadata is also written to ZooKeeper" in response.error_message


def test_run_names_unregistered_brokers_and_waits_for_them(quorate, quorum):
    quorum.register(1)
    _status_in(quorate, "WAIT_FOR_BROKERS")

    with ThreadPoolExecutor(1) as beside:
        given = beside.submit(_alone, "run", "--bootstrap", f"127.0.0.1:{quorum.port}")
        while _status_in(quorate, "WAIT_FOR_BROKERS")["log"]["order"] != "RUN":
            pass
        quorum.register(2, 3)

    ran = given.result()
    assert ran.code == 0
    for broker_id in (2, 3):
        assert f"waits for: broker {broker_id} is in ZooKeeper and has not registered" in ran.err


def test_run_with_no_wait_returns_at_once_and_dry_run_gives_no_order(quorate, quorum):
    """Broker 2 never registers."""
    quorum.register(1, 3)
    _status_in(quorate, "WAIT_FOR_BROKERS")

    assert quorate("run", "--dry-run").code == 0
    assert _status_in(quorate, "WAIT_FOR_BROKERS")["log"]["order"] == "WAIT"
    assert quorate("run", "--no-wait").code == 0
    assert _status_in(quorate, "WAIT_FOR_BROKERS")["log"]["order"] == "RUN"
    assert quorate("rollback", "--withdraw").code == 0
    assert _status_in(quorate, "WAIT_FOR_BROKERS")["log"]["order"] == "WAIT"
    assert quorate("run", "--force").code == 0
    assert _status_in(quorate, "DUAL_WRITE")["copied"]["records"] == 29


def test_run_refuses_a_kafka_broker_until_it_is_unregistered(quorate, quorum, capsys):
    quorum.register(1, 2, 3)
    quorum.register(4, lightweight=False)

    for options in ((), ("--force",), ("--force", "--no-wait"), ("--dry-run",)):
        ran = quorate("run", *options)
        assert ran.code == 1
        assert "Broker 4 is Apache Kafka in ZooKeeper mode" in ran.err
    assert "`quorate brokers unregister --id 4 --bootstrap " in ran.err
    assert _status_in(quorate, "WAIT_FOR_BROKERS")["log"]["order"] == "WAIT"

    assert main(("brokers", "unregister", "--id", "4")) == 0, capsys.readouterr()
    assert quorate("run").code == 0


def test_run_exits_1_on_a_blocker_and_succeeds_once_it_is_fixed(quorate, quorum):
    quorum.register(1, 2, 3)
    _status_in(quorate, "WAIT_FOR_ORDER")
    quorum.write("/config/users/dave", b'{"version":1,"config":{"producer_byte_rate":"fast"}}')

    ran = quorate("run")

    assert ran.code == 1
    assert "BLOCKED BY" in ran.out
    assert _status_in(quorate, "WAIT_FOR_ORDER")["copied"] is None
    _check(
        "run-blocked",
        attrs.evolve(quorate("status"), err=ran.err[ran.err.index("Nothing was copied.") :].rstrip()),
    )
    quorum.write("/config/users/dave", None)
    assert quorate("run").code == 0


def test_every_command_reports_a_leftover_claim_with_the_same_remedy(quorate, quorum, config, tmp_path):
    """As after a manual rollback from Kafka's own controllers, which leaves /migration behind."""
    quorum.register(1, 2, 3)
    _status_in(quorate, "WAIT_FOR_ORDER")
    quorum.write("/migration", encode_migration(MigrationZnode(controller_id=3000, offset=812, epoch=6)))
    dump = tmp_path / "tree.jsonl"
    tree = {node.path: node for node in all_znodes(quorum.server.state.tree)}
    dump.write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree))))
    command = f"`quorate migrate run --replace {uuid_to_text(ClaimZnodes.of(tree).name)}"

    given = ("--dump", str(dump), "--zookeeper-config", config)
    told = {
        "run --dry-run": quorate("run", "--dry-run"),
        "run": quorate("run"),
        "plan": quorate("plan", *given),
        "rehearse": _alone("rehearse", *given),
    }
    assert {name: ran.code for name, ran in told.items()} == {
        "run --dry-run": 1, "run": 1, "plan": 10, "rehearse": 10,
    }  # fmt: skip
    for name, ran in told.items():
        ending = " --bootstrap " if name.startswith("run") else "`"
        assert command + ending in " ".join(ran.err.split()), name
    assert command in _status_in(quorate, "WAIT_FOR_ORDER")["what_to_do"]

    replace = command.strip("`").split()[-2:]
    assert quorate("plan", *given, *replace).code == 0
    ran = quorate("run", *replace)
    assert ran.code == 0, ran
    assert quorate("run", "--replace", "nonsense").code == 2


# --- finalization


def test_finalize_is_refused_while_brokers_are_in_zookeeper_mode(quorate, quorum):
    quorum.register(1, 2, 3)
    assert quorate("run").code == 0

    dry, wet = quorate("finalize", "--dry-run"), quorate("finalize", "--yes")

    assert (dry.code, wet.code) == (1, 1)
    assert dry.err == wet.err
    _check("finalize-too-early", wet)
    assert _status_in(quorate, "DUAL_WRITE")["log"]["migration_state"] == "MIGRATION"


def test_finalize_succeeds_and_a_later_rollback_is_refused(quorate, quorum):
    quorum.register(1, 2, 3)
    assert quorate("run").code == 0
    for broker_id in (1, 2, 3):
        quorum.write(f"/brokers/ids/{broker_id}", None)
        quorum.register(broker_id, migrating=False)

    dry = quorate("finalize", "--dry-run")
    assert dry.code == 0
    assert "No blockers found" in dry.out
    ran = quorate("finalize", "--yes")
    assert ran.code == 0
    _check("finalize", ran)
    assert quorate("finalize").code == 0, "nobody is asked for what is done already"
    back = quorate("rollback", "--yes")
    assert back.code == 1
    _check("rollback-too-late", back)


def test_finalize_and_rollback_require_confirmation(quorate, quorum):
    """Without a terminal the missing confirmation is a usage error, and nothing is changed."""
    quorum.register(1, 2, 3)
    assert quorate("run").code == 0

    assert quorate("finalize").code == 2
    assert quorate("rollback").code == 2
    assert _status_in(quorate, "DUAL_WRITE")["log"]["order"] == "RUN"


# --- rollback


def test_rollback_before_the_copy_writes_nothing_to_zookeeper(quorate, quorum):
    quorum.register(1, 2, 3)
    _status_in(quorate, "WAIT_FOR_ORDER")
    before = quorum.server.state.tree

    ran = quorate("rollback", "--yes")

    assert ran.code == 0
    _check("rollback-uncopied", attrs.evolve(ran, err=""))
    assert quorum.server.state.tree is before, "nothing was written"
    again = quorate("run")
    assert again.code == 1
    _check("run-after-rollback", again)


def test_rollback_waits_for_kraft_brokers_and_can_be_withdrawn_or_forced(quorate, quorum):
    quorum.register(1, 2, 3)
    assert quorate("run").code == 0
    quorum.register(1, migrating=False)

    assert quorate("rollback", "--yes", "--no-wait").code == 0
    _status_in(quorate, "ROLLBACK_WAIT_FOR_BROKERS")
    _check("rollback-waiting", quorate("status"))
    assert quorate("rollback", "--withdraw").code == 0
    _status_in(quorate, "DUAL_WRITE")
    ran = quorate("rollback", "--yes", "--force")
    assert ran.code == 0
    _check("rollback-forced", attrs.evolve(ran, err=""))


def test_run_is_refused_by_a_cluster_without_the_migration_flag(cluster):
    ran = _alone("run", "--bootstrap", cluster["bootstrap_controllers"])

    assert ran.code == 1
    _check("run-elsewhere", ran)


# --- rehearse


@pytest.fixture
def config(tmp_path):
    file = tmp_path / "server.properties"
    file.write_text(f"broker.id=1\npassword.encoder.secret={SECRET}\n")
    return str(file)


SMALL = str(ARTEFACTS / "small.jsonl")


def test_rehearsal_succeeds_and_leaves_the_dump_unchanged(config):
    before = pathlib.Path(SMALL).read_bytes()
    ran = _alone("rehearse", "--dump", SMALL, "--zookeeper-config", config)

    assert ran.code == 0
    _check("rehearse", ran)
    assert pathlib.Path(SMALL).read_bytes() == before


def test_a_rehearsal_without_the_secret_is_blocked():
    ran = _alone("rehearse", "--dump", SMALL)

    assert ran.code == 10
    _check("rehearse-blocked", ran)


def test_rehearsal_accepts_the_deletions_that_plan_predicts(tmp_path):
    """A pending deletion is carried out by whichever node is the controller."""
    tree = healthy_and({"/admin/delete_topics/orders": None})
    file = tmp_path / "tree.jsonl"
    file.write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree))))

    ran = _alone("rehearse", "--dump", str(file))

    assert ran.code == 0
    _check("rehearse-deletion", ran)


def test_rehearsal_explains_a_reassignment_that_ends_and_accepts_a_missing_state(tmp_path):
    fresh = '{"version":3,"partitions":{"0":[1,2]},"topic_id":"k3hT0mWcQ1uV8yZb5xN2Lg"}'
    file = tmp_path / "tree.jsonl"
    file.write_text(
        "".join(f"{line}\n" for line in dump_lines(Dump(healthy_and({"/brokers/topics/fresh": fresh}))))
    )

    ran = _alone("rehearse", "--dump", str(file))

    assert ran.code == 0
    _check("rehearse-reassignment", ran)


@pytest.mark.slow
def test_rehearsal_exits_1_after_its_time_limit(config):
    large = str(ARTEFACTS / "large.jsonl.gz")

    ran = _alone("rehearse", "--dump", large, "--zookeeper-config", config, "--within", "1")

    assert ran.code == 1
    assert "took more than 1 s" in ran.err


@pytest.mark.slow
def test_the_rehearsal_as_json_is_as_documented(config):
    ran = _alone("rehearse", "--dump", SMALL, "--zookeeper-config", config, "-o", "json")

    document = json.loads(ran.out)
    assert document["went_well"] is True
    assert _fixed(members(json.loads(EXAMPLES["migrate rehearse"]))) == _fixed(members(document))
    assert document["verified"]["equal"] is True
