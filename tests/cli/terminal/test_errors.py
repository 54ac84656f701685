"""Invalid input of a new user: each gets its exit code and its reviewed text, without a stack trace.

Nodes run in their own processes, as does at least one command for each exit code. The other commands call `entry.main`
here. A golden file has the command line, the exit code and the output, with placeholders for directories, ports and
process ids.
"""

import contextlib
import io
import os
import random
import socket
import subprocess
import threading

import pytest

from quorate.cli.entry import main
from quorate.local.cluster import QUORATE
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.files import RealFiles
from quorate.network.ports import LOOPBACK
from quorate.raft.log.identity import DirectoryLock
from tests.cli.command import check_golden
from tests.rigs.commands import quorate
from tests.rigs.ports import PORTS

_CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"
_SILENT_PORT = 1
"""A privileged port that no service uses."""


def _controller(path, **changed):
    """A controller's configuration file."""
    values = {
        "node.id": "1",
        "process.roles": "controller",
        "controller.listener.names": "CONTROLLER",
        "listeners": "CONTROLLER://127.0.0.1:0",
        "advertised.listeners": "CONTROLLER://127.0.0.1:9093",
        "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
        "metadata.log.dir": str(path / "data"),
    } | {key.replace("_", "."): value for key, value in changed.items()}
    file = path / "controller.toml"
    file.write_text("".join(f'"{key}" = "{value}"\n' for key, value in values.items() if value is not None))
    return str(file)


@pytest.fixture
def run(run):
    """Runs a command line: `controller start` and `broker start` in a process, anything else in this one."""

    def run_one(*words):
        if words[1:2] == ("start",):
            return quorate(*words)
        return run(*words)

    return run_one


@pytest.fixture
def check(run):
    """Runs it, compares it with its golden file, and checks the rules for all errors."""

    def check_one(name, *words, replaced=None, shown=None):
        ran = run(*words)
        text = f"$ quorate {' '.join(shown or words)}\nexit code {ran.code}\n{ran.err}"
        if ran.out:
            text += f"on stdout:\n{ran.out}"
        check_golden(f"error-{name}", text, replaced)
        assert ran.code in (1, 2, 3, 10)
        assert "Traceback" not in ran.err + ran.out
        return ran

    return check_one


@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("misspelt-group", "topcis list"),
        ("lock-without-group", "lock /jobs/nightly -- true"),
        ("misspelt-command", "topics creat"),
        ("misspelt-option", "topics create --topics orders"),
        ("missing-option", "storage format controller.toml"),
        ("missing-argument", "controller start"),
        ("no-cluster", "topics list"),
        ("bootstrap-without-port", "topics list --bootstrap localhost"),
        ("timeout", "topics list --bootstrap localhost:9092 --timeout 0"),
        ("no-topic", "topics create --bootstrap localhost:9092"),
        ("bad-assignment", "topics create --topic a --replica-assignment 1:x --bootstrap localhost:9092"),
        (
            "assignment-and-partitions",
            "topics create --topic a --partitions 3 --replica-assignment 1:2 --bootstrap localhost:9092",
        ),
        ("bad-topic-config", "topics create --topic a --config retention.ms --bootstrap localhost:9092"),
        ("nothing-to-alter", "topics alter --topic a --bootstrap localhost:9092"),
        ("no-entity", "configs describe --bootstrap localhost:9092"),
        ("unknown-entity-type", "configs describe --entity-type topcis --bootstrap localhost:9092"),
        ("entity-type-users", "configs alter --entity-type users --bootstrap localhost:9092"),
        (
            "list-without-brackets",
            "configs alter --topic a --add-config cleanup.policy=compact,delete --bootstrap localhost:9092",
        ),
        ("no-change", "configs alter --topic a --bootstrap localhost:9092"),
        (
            "change-twice",
            "configs alter --topic a --add-config x=1 --delete-config x --bootstrap localhost:9092",
        ),
        ("acl-nobody", "acls add --topic a --bootstrap localhost:9092"),
        ("acl-nothing", "acls add --allow-principal User:a --bootstrap localhost:9092"),
        ("acl-no-principal", "acls add --topic a --allow-principal alice --bootstrap localhost:9092"),
        (
            "acl-no-operation",
            "acls add --topic a --allow-principal User:a --operation Reed --bootstrap localhost:9092",
        ),
        (
            "acl-pattern",
            "acls add --topic a --allow-principal User:a --resource-pattern-type match --bootstrap localhost:9092",
        ),
        ("acl-bad-pattern", "acls list --topic a --resource-pattern-type regex --bootstrap localhost:9092"),
        ("acl-host-alone", "acls add --topic a --deny-host 10.0.0.1 --bootstrap localhost:9092"),
        (
            "acl-consumer-without-group",
            "acls add --consumer --topic a --allow-principal User:a --bootstrap localhost:9092",
        ),
        (
            "acl-producer-of-a-group",
            "acls add --producer --topic a --group g --allow-principal User:a --bootstrap localhost:9092",
        ),
        ("acl-remove-unasked", "acls remove --topic a --bootstrap localhost:9092"),
        ("acl-remove-operation", "acls remove --topic a --operation Read --yes --bootstrap localhost:9092"),
        ("quota-nothing", "quotas alter --add-config producer_byte_rate=1 --bootstrap localhost:9092"),
        (
            "quota-no-number",
            "quotas alter --user a --add-config producer_byte_rate=many --bootstrap localhost:9092",
        ),
        (
            "quota-misspelt",
            "quotas alter --user a --delete-config producer_byterate --bootstrap localhost:9092",
        ),
        ("quota-ip-and-user", "quotas describe --user a --ip 10.0.0.1 --bootstrap localhost:9092"),
        ("user-no-change", "users alter --user a --bootstrap localhost:9092"),
        ("user-no-password", "users alter --user a --add-config SCRAM-SHA-256=[] --bootstrap localhost:9092"),
        ("user-no-mechanism", "users alter --user a --delete-config SCRAM-SHA-1 --bootstrap localhost:9092"),
        ("user-create-unasked", "users create --user a --bootstrap localhost:9092"),
        (
            "user-iterations",
            "users alter --user a --add-config SCRAM-SHA-512=[iterations=9,password=b] --bootstrap localhost:9092",
        ),
        ("token-principal", "tokens create --owner-principal alice --bootstrap localhost:9092"),
        ("token-hmac", "tokens renew --hmac abc --bootstrap localhost:9092"),
        ("bad-topic-id", "topics describe --topic-id orders --bootstrap localhost:9092"),
        ("unreachable", "topics list --bootstrap 127.0.0.1:1 --timeout 2"),
        ("unreachable-json", "topics list --bootstrap 127.0.0.1:1 --timeout 2 --output json"),
        ("status-unreachable", "quorum status --bootstrap 127.0.0.1:1 --timeout 2"),
        ("status-unreachable-json", "quorum status --bootstrap 127.0.0.1:1 --timeout 2 --output json"),
        ("features-nothing", "features upgrade --bootstrap localhost:9092"),
        (
            "features-twice",
            "features upgrade --feature metadata.version=22 --metadata 4.0 --bootstrap localhost:9092",
        ),
        ("features-no-level", "features upgrade --feature group.version=new --bootstrap localhost:9092"),
        ("features-no-release", "features downgrade --metadata 9.9 --bootstrap localhost:9092"),
        ("features-disable-nothing", "features disable --bootstrap localhost:9092"),
        ("unknown-record-type", "log dump . --type topics_record"),
    ],
)
def test_invalid_command_lines_print_their_golden_error(check, name, line):
    check(name, *line.split())


@pytest.mark.parametrize(
    ("option", "line"),
    [
        ("--partitions", "topics create --topic orders --partitions many"),
        ("--partitions", "topics create --topic orders --partitions 0"),
        ("--output", "topics list --bootstrap localhost:9092 --output xml"),
    ],
)
def test_a_value_of_the_wrong_type_is_reported_with_its_option(run, option, line):
    """The parser writes this message."""
    ran = run(*line.split())

    assert ran.code == 2
    assert f"Invalid value for '{option}'" in ran.err


def test_quorate_without_arguments_prints_the_help():
    ran = quorate()

    assert ran.code == 2
    assert "Commands:" in ran.err


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("format-no-voters", f"--cluster-id {_CLUSTER}"),
        ("format-bad-cluster-id", "--cluster-id=--standalone"),
        ("format-two-ways", f"--cluster-id {_CLUSTER} --standalone --no-initial-controllers"),
        ("format-bad-voters", f"--cluster-id {_CLUSTER} --initial-controllers 1@localhost:9093"),
        (
            "format-not-among-voters",
            f"--cluster-id {_CLUSTER} --initial-controllers 2@localhost:9093:MkU3OEVBNTcwNTJENDM2Qg",
        ),
        ("format-unknown-release", f"--cluster-id {_CLUSTER} --standalone --release-version 9.9"),
        ("format-not-offered", f"--cluster-id {_CLUSTER} --standalone --release-version 3.8"),
        ("format-unknown-feature", f"--cluster-id {_CLUSTER} --standalone --feature something.version=1"),
        (
            "format-feature-too-new",
            f"--cluster-id {_CLUSTER} --standalone -r 3.9 --feature eligible.leader.replicas.version=1",
        ),
        ("format-kraft-version-0", f"--cluster-id {_CLUSTER} --standalone --feature kraft.version=0"),
    ],
)
def test_format_with_invalid_options_creates_no_directory(check, name, options, tmp_path):
    config = _controller(tmp_path)

    check(name, "storage", "format", config, *options.split(), replaced={str(tmp_path): "DIR"})

    assert not (tmp_path / "data").exists()


def test_format_refuses_a_formatted_directory_and_leaves_it_unchanged(check, run, tmp_path):
    config = _controller(tmp_path)
    words = ["storage", "format", config, "--cluster-id", _CLUSTER, "--standalone"]
    assert run(*words).code == 0
    meta = (tmp_path / "data" / "meta.properties").read_bytes()

    check("format-again", *words, replaced={str(tmp_path): "DIR"})

    assert run(*words, "--ignore-formatted").code == 0
    assert (tmp_path / "data" / "meta.properties").read_bytes() == meta


def _formatted(tmp_path, **changed):
    config = _controller(tmp_path, **changed)
    with contextlib.redirect_stdout(io.StringIO()):
        assert main(["storage", "format", config, "--cluster-id", _CLUSTER, "--standalone"]) == 0
    return config


def test_start_refuses_a_missing_configuration_file(check, tmp_path):
    check("start-no-file", "controller", "start", str(tmp_path / "no.toml"), replaced={str(tmp_path): "DIR"})


def test_start_refuses_misspelt_keys(check, tmp_path):
    config = _controller(tmp_path, **{"node_id": None, "nod.id": "1", "metadata_log_dri": "x"})

    check("start-misspelt-keys", "controller", "start", config, replaced={str(tmp_path): "DIR"})


def test_broker_start_refuses_a_controllers_configuration(check, tmp_path):
    check("start-other-role", "broker", "start", _controller(tmp_path), replaced={str(tmp_path): "DIR"})


def test_start_refuses_an_unformatted_directory(check, tmp_path):
    check("start-unformatted", "controller", "start", _controller(tmp_path), replaced={str(tmp_path): "DIR"})


def test_start_refuses_a_partly_formatted_directory(check, tmp_path):
    config = _formatted(tmp_path)
    (tmp_path / "data" / "meta.properties").unlink()

    check("start-half-formatted", "controller", "start", config, replaced={str(tmp_path): "DIR"})


def test_start_refuses_another_nodes_directory(check, tmp_path):
    _formatted(tmp_path)
    config = _controller(tmp_path, node_id="2")

    check("start-other-node", "controller", "start", config, replaced={str(tmp_path): "DIR"})


def test_start_refuses_a_directory_of_apache_kafka(check, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "meta.properties").write_text("version=1\ncluster.id=abc\nnode.id=1\n")

    check("start-kafka", "controller", "start", _controller(tmp_path), replaced={str(tmp_path): "DIR"})


def test_start_refuses_a_locked_directory(check, tmp_path):
    config = _formatted(tmp_path)
    lock = DirectoryLock.take(RealFiles(), tmp_path / "data")
    try:
        pid = str(os.getpid())
        check(
            "start-locked",
            "controller",
            "start",
            config,
            replaced={str(tmp_path): "DIR", f"process {pid}": "process PID"},
        )
    finally:
        lock.release()


def test_start_fails_if_the_listener_port_is_in_use(check, tmp_path):
    with socket.create_server((LOOPBACK, 0)) as other:
        port = other.getsockname()[1]
        config = _formatted(tmp_path, listeners=f"CONTROLLER://127.0.0.1:{port}")

        check(
            "start-occupied-port",
            "controller",
            "start",
            config,
            replaced={str(tmp_path): "DIR", f":{port}": ":PORT"},
        )


def test_start_fails_if_the_metrics_port_is_in_use(check, tmp_path):
    with socket.create_server((LOOPBACK, 0)) as other:
        port = other.getsockname()[1]
        config = _formatted(tmp_path, **{"quorate.metrics.listener": f"{LOOPBACK}:{port}"})

        check(
            "start-occupied-metrics-port",
            "controller",
            "start",
            config,
            replaced={str(tmp_path): "DIR", f":{port}": ":PORT"},
        )


def test_start_refuses_a_damaged_quorum_state_file(check, tmp_path):
    config = _formatted(tmp_path)
    state = tmp_path / "data" / "quorum-state"
    content = bytearray(state.read_bytes())
    content[len(content) // 2] ^= 0xFF
    state.write_bytes(content)

    check("start-damaged-vote", "controller", "start", config, replaced={str(tmp_path): "DIR"})


def test_start_and_log_verify_report_a_damaged_snapshot(tmp_path):
    config = _formatted(tmp_path)
    snapshot = tmp_path / "data" / "00000000000000000000-0000000000.checkpoint"
    content = bytearray(snapshot.read_bytes())
    content[-3] ^= 0x01
    snapshot.write_bytes(content)

    ran = quorate("controller", "start", config)
    verified = quorate("log", "verify", str(tmp_path / "data"))

    assert (ran.code, verified.code) == (1, 1)
    for output in (ran.err, verified.err):
        assert "Snapshot 0@0 is damaged" in output
        assert "Traceback" not in output


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("dump-nothing", ["log", "dump", "DIR/nowhere"]),
        ("dump-no-log", ["log", "dump", "DIR/other"]),
        ("verify-no-log", ["log", "verify", "DIR/other"]),
        ("image-no-log", ["image", "ls", "--directory", "DIR/other/notes.txt"]),
        ("image-no-place", ["image", "ls", "/topics/byNme", "--directory", "DIR/data"]),
        ("image-no-offset", ["image", "ls", "--offset", "7", "--directory", "DIR/data"]),
    ],
)
def test_log_and_image_commands_report_a_missing_log_path_or_offset(check, name, words, tmp_path):
    _formatted(tmp_path)
    (tmp_path / "other").mkdir()
    (tmp_path / "other" / "notes.txt").touch()

    check(
        name,
        *(word.replace("DIR", str(tmp_path)) for word in words),
        replaced={str(tmp_path): "DIR"},
        shown=words,
    )


def test_invalid_command_config_lists_all_its_errors(check, tmp_path):
    file = tmp_path / "client.properties"
    file.write_text("bootstrap.server=a:1\nsasl.mechanism=PLAIN\ndefault.api.timeout.ms=soon\n")

    check("command-config", "topics", "list", "--command-config", str(file), replaced={str(tmp_path): "DIR"})


@pytest.mark.parametrize(
    ("name", "words", "content"),
    [
        (
            "add-config-file",
            "configs alter --topic a",
            b"cleanup.policy=delete\nretention.ms=1000 # a second\n",
        ),
        ("add-config-file-letters", "users alter --user a", b"# x\nSCRAM-SHA-256=[password=\xfc]\n"),
    ],
)
def test_invalid_add_config_file_is_reported_with_its_line(check, tmp_path, name, words, content):
    file = tmp_path / "new.conf"
    file.write_bytes(content)
    with socket.socket() as own:  # bound, but not listening
        own.bind(("127.0.0.1", 0))
        port = own.getsockname()[1]
        check(
            name,
            *f"{words} --add-config-file {file} --bootstrap 127.0.0.1:{port}".split(),
            replaced={str(tmp_path): "DIR", str(port): "PORT"},
        )


@contextlib.contextmanager
def _server(response):
    """A server that is not a Kafka node: it sends these bytes, or nothing, on every connection."""
    with socket.create_server((LOOPBACK, 0)) as listener:

        def serve():
            held = []
            while True:
                try:
                    peer, _ = listener.accept()
                except OSError:
                    for one in held:
                        one.close()
                    return
                held.append(peer)
                if response:
                    peer.sendall(response)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)
        thread.join()


@pytest.mark.parametrize(
    ("name", "response"),
    [("not-kafka", b"HTTP/1.1 400 Bad Request\r\n\r\n"), ("silent-server", b"")],
)
def test_a_server_that_does_not_speak_kafka_is_reported(check, name, response):
    with _server(response) as port:
        check(
            name,
            "topics",
            "list",
            "--bootstrap",
            f"{LOOPBACK}:{port}",
            "--timeout",
            "0.5",
            replaced={f":{port}": ":PORT"},
        )


@pytest.fixture
def cluster_directory(tmp_path):
    """A cluster that was laid out and is not running."""
    directory = tmp_path / "dev"
    return lay_out(directory, PORTS, random.Random(), ClusterSpec(controllers=1, brokers=1))


def test_dev_refuses_a_directory_with_other_files(check, tmp_path):
    (tmp_path / "thesis.tex").touch()

    check("dev-in-use", "dev", "--dir", str(tmp_path), replaced={str(tmp_path): "DIR"})


def test_dev_refuses_to_change_the_number_of_controllers(check, cluster_directory):
    directory = str(cluster_directory.directory)

    check("dev-controllers", "dev", "--dir", directory, "--controllers", "3", replaced={directory: "DIR"})


def test_dev_refuses_a_cluster_that_is_already_running(check, cluster_directory):
    directory = str(cluster_directory.directory)
    port = cluster_directory.controllers[0].port
    with socket.create_server((LOOPBACK, port)):
        check("dev-running", "dev", "--dir", directory, replaced={directory: "DIR", f":{port}": ":PORT"})


def test_debug_option_shows_the_stack_trace_in_any_position():
    for words in (["--debug", "topics", "list"], ["topics", "list", "--debug"]):
        ran = quorate(*words)
        assert ran.code == 2
        assert "Traceback" in ran.err


def test_a_closed_stdout_exits_with_1_and_prints_no_error(tmp_path):
    _formatted(tmp_path)
    snapshot = tmp_path / "data" / "00000000000000000000-0000000000.checkpoint"
    read, write = os.pipe()
    os.close(read)
    ran = subprocess.run(
        [*QUORATE, "log", "dump", str(snapshot)],
        stdout=write,
        stderr=subprocess.PIPE,
        check=False,
    )
    os.close(write)

    assert ran.stderr == b""
    assert ran.returncode == 1


@pytest.mark.slow
def test_the_process_exits_with_the_code_that_main_returns():
    assert quorate("storage", "random-uuid").code == 0
    assert quorate("log", "dump", "/nowhere").code == 1
    assert quorate("topics", "list").code == 2
    assert quorate("topics", "list", "--bootstrap", f"{LOOPBACK}:1", "--timeout", "0.2").code == 3
