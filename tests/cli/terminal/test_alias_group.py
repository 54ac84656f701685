"""Command lines from other tools, in other orders and from web pages: their command, or their usage error.

The real parser reads the lines; no command is run.
"""

import json
import shlex

import pytest

from quorate.cli import app
from quorate.cli.entry import main
from quorate.cli.terminal.exit_codes import EXIT_CODES
from quorate.cli.terminal.explain import translate
from quorate.cli.terminal.tokens import COMMON


def parsed(line):
    """(the command, the options that were given)"""
    command, context, name, words = app.root(), None, "quorate", shlex.split(line)
    while True:
        context = command.make_context(name, words, parent=context)
        if not hasattr(command, "commands"):
            given = {
                param.name: context.params[param.name]
                for param in command.params
                if context.get_parameter_source(param.name).name == "COMMANDLINE"
            }
            # Older releases of typer have tuples here.
            given |= {name: list(value) for name, value in given.items() if isinstance(value, tuple)}
            return context.command_path.removeprefix("quorate "), given
        name, command, words = command.resolve_command(context, [*context._protected_args, *context.args])


@pytest.mark.parametrize(
    ("line", "same_as"),
    [
        # Kafka's tools: the command as an option, anywhere
        ("topics --list", "topics list"),
        ("topics --create --topic orders --partitions 4", "topics create --topic orders --partitions 4"),
        ("topics --topic list --create", "topics create --topic list"),
        ("topics --bootstrap-server h:1 --describe", "topics describe --bootstrap h:1"),
        ("configs --topic a --alter --add-config b=1", "configs alter --topic a --add-config b=1"),
        ("configs alter --topic a --alter --add-config b=1", "configs alter --topic a --add-config b=1"),
        ("acls --add --topic a --allow-principal User:b", "acls add --topic a --allow-principal User:b"),
        ("kafka-topics.sh --bootstrap-server h:1 --list", "topics list --bootstrap h:1 --names-only"),
        ("bin/kafka-configs.sh --describe --topic a", "configs describe --topic a"),
        (
            "kafka-reassign-partitions --bootstrap-server h:1 --reassignment-json-file f --execute",
            "partitions reassign execute --bootstrap h:1 --reassignment-json-file f",
        ),
        ("kafka-cluster.sh unregister-controller --id 3", "quorum unregister-controller --id 3"),
        (
            "kafka-cluster.sh unregister -i 101 --bootstrap-server h:1",
            "brokers unregister --id 101 --bootstrap h:1",
        ),
        (
            "kafka-storage.sh format -t id -c f -s -g",
            "storage format f -t id --standalone --ignore-formatted",
        ),
        ("bin/kafka-storage.sh format --config=f --cluster-id=id -N", "storage format f -t id -N"),
        (
            "kafka-storage format -cf -t -cx -r 4.0 -f a=1 -S b -I c",
            "storage format f -t -cx -r 4.0 -f a=1 -S b -I c",
        ),
        ("kafka-storage.sh info --config f", "storage info f"),
        ("kafka-storage.sh version-mapping -r 4.0", "storage version-mapping --release-version 4.0"),
        ("controller start --config f", "controller start f"),
        # options before the command
        ("--bootstrap-server h:1 topics list", "topics list --bootstrap h:1"),
        ("--bootstrap=h:1 -o json topics list", "topics list --bootstrap h:1 --output json"),
        ("topics --timeout 3 list", "topics list --timeout 3"),
        ("-ojson storage random-uuid", "storage random-uuid --output json"),
        # dashes of web pages
        ("topics create –topic orders", "topics create --topic orders"),
        ("topics –-create —topic orders ––partitions 4", "topics create --topic orders --partitions 4"),
        # bare names
        ("topics create a b --partitions 4", "topics create --topic a,b --partitions 4"),
        ("topics describe a", "topics describe --topic a"),
        ("brokers describe 101", "brokers describe --id 101"),
        ("brokers unregister 101", "brokers unregister --id 101"),
        ("quorum unregister-controller 3", "quorum unregister-controller --id 3"),
        ("users create --password x alice", "users create --user alice --password x"),
        # other verbs and nouns
        ("topic list", "topics list"),
        ("topics ls", "topics list"),
        ("topics rm a", "topics delete --topic a"),
        ("get topics", "topics list"),
        ("describe topic a", "topics describe --topic a"),
        ("describe broker 101", "brokers describe --id 101"),
        ("--endpoints h:1 member list -w json", "quorum describe --bootstrap h:1 --output json"),
        # other option names
        ("topics list --json", "topics list -o json"),
        ("--json topics describe a", "topics describe --topic a -o json"),
        ("topics --json --list", "topics list -o json"),
        ("topics list --format=json --broker-list h:1", "topics list -o json --bootstrap h:1"),
        ("member list -wjson", "quorum describe -o json"),
        ("quorum remove-controller --id 9", "quorum remove-controller 9"),
        ("quorum add-controller --dry-run --id=9", "quorum add-controller 9 --dry-run"),
        (
            "kafka-metadata-quorum.sh remove-controller --controller-id 9 --controller-directory-id d",
            "quorum remove-controller 9 --directory-id d",
        ),
        # these commands need no confirmation, so --yes is ignored
        ("topics delete --yes --topic a", "topics delete --topic a"),
        ("topics delete a -y", "topics delete --topic a"),
    ],
)
def test_command_lines_of_other_tools_parse_like_ours(line, same_as):
    found, expected = parsed(line), parsed(same_as)

    assert found[0] == expected[0]
    assert _joined(found[1]) == _joined(expected[1])


def _joined(given):
    """A list with commas is the same as a repeated option."""
    return {name: ",".join(value) if isinstance(value, list) else value for name, value in given.items()}


@pytest.mark.parametrize(
    ("line", "given"),
    [
        ("users create --user –a --password=--yes", {"user": ["–a"], "password": "--yes"}),
        ("users --create --user —x --password –-create", {"user": ["—x"], "password": "–-create"}),
        ("users create a --password=--json", {"user": ["a"], "password": "--json"}),
        ("acls remove --topic=--yes --yes", {"topic": ["--yes"], "yes": True}),
        ("topics create --topic get --config list=–1", {"topic": ["get"], "config": ["list=–1"]}),
    ],
)
def test_option_values_are_never_rewritten(line, given):
    assert parsed(line)[1] == given


@pytest.mark.parametrize(
    ("line", "what_to_type"),
    [
        ("topics create --zookeeper z:2181 --topic a", "use --bootstrap-server HOST:PORT"),
        ("topics --zookeeper z:2181 --list", "use --bootstrap-server HOST:PORT"),
        ("topics delete a --force", "--yes skips confirmations"),
        ("topics alter --topic a --config b=1", "`quorate configs alter --topic NAME"),
        ("configs alter --user alice --add-config a=1", "`quorate users`"),
        ("kafka-cluster.sh cluster-id --config f", "use --command-config FILE"),
        ("kafka-leader-election.sh --admin.config f", "use --command-config FILE"),
        ("controller start f --json", "only text output"),
        ("topics list --json=false", "--output table"),
        ("kafka-dump-log.sh --files f", "`quorate log dump [OPTIONS] PATH`"),
        ("quorum remove-controller 1 --id 2", "remove-controller --help"),
        ("kafka-server-stop.sh", "send SIGTERM"),
        ("bin/zookeeper-server-start.sh zoo.properties", "`quorate zookeeper start --directory"),
        ("kafka-server-start.sh", "`quorate controller start CONFIG`\nor, for a broker"),
        ("broker start f --override num.partitions=3", "`QUORATE_NUM_PARTITIONS=3 quorate broker start f`"),
        ("configs describe orders", "did you mean `quorate configs describe --topic orders`?"),
        ("topics create a --partitions 4 b", "`quorate topics create --topic a --partitions 4 --topic b`"),
        ("topics create a --topicc b", "see `quorate topics create --help`"),
        ("topics create --topic a b", "`quorate topics create --topic a --topic b`"),
        ("brokers unregister 101 102", "once for each --id"),
        ("quorum remove-controller 3 --unregister", "`quorate quorum unregister-controller --id ID`"),
        (
            "partitions reassign verify --reassignment-json-file f --throttle 5",
            "`quorate partitions reassign execute`",
        ),
    ],
)
def test_unsupported_command_lines_get_a_usage_error_with_a_remedy(line, what_to_type):
    with pytest.raises(Exception) as caught:
        parsed(line)

    ending = translate(caught.value)
    assert EXIT_CODES[ending.kind] == 2
    assert what_to_type in (ending.remedy or "")


@pytest.mark.parametrize(
    "line",
    [
        "topics list --nonsense -o json",
        "topics create --partitions many --output=json",
        "-ojson nonsense",
        "nonsense --json",
        "topics --output json --zookeeper z:1 --list",
    ],
)
def test_parser_errors_are_printed_as_json_with_output_json(line, capsys):
    assert main(line.split()) == 2

    error = json.loads(capsys.readouterr().out)["error"]
    assert (error["kind"], error["where"]) == ("usage", None)
    assert error["what"]


@pytest.mark.parametrize("line", ["help topics create", "topics help create", "topics create --help"])
def test_the_word_help_prints_the_help_in_any_position(line, capsys):
    assert main(line.split()) == 0
    assert capsys.readouterr().out.startswith("Usage: quorate topics create")


def test_every_yes_option_has_the_short_form_y():
    def walk(command):
        for param in command.params:
            if "--yes" in param.opts:
                assert "-y" in param.opts, command.name
                yield command.name
        for child in getattr(command, "commands", {}).values():
            yield from walk(command.load(child.name, child))

    found = {name for entry in app.GROUPS for name in walk(entry.load())}
    assert {"remove", "recover", "finalize"} <= found


def test_options_accepted_before_the_command_are_the_common_options():
    """`brokers list` has no other."""
    group = next(entry for entry in app.GROUPS if entry.name == "brokers").load()

    assert [name for param in group.commands["list"].params for name in param.opts] == list(COMMON)


@pytest.mark.parametrize(
    ("content", "arguments", "remedy"),
    [
        ("process.roles=controller", "f", "run `quorate controller start f`"),
        ("zookeeper.connect=z:1", "f", "run `quorate broker start f`"),
        ("process.roles=broker", "-daemon f", "run `nohup quorate broker start f > quorate.log 2>&1 &`"),
        (
            "process.roles=controller",
            "f --override process.roles=broker --override='super.users=User:a;User:b=c'",
            "run `QUORATE_PROCESS_ROLES=broker QUORATE_SUPER_USERS='User:a;User:b=c' quorate broker start f`",
        ),
        (
            "process.roles=broker",
            "f --override ssl.key.password=hush --override listener.name.a.ssl.key.password=hush",
            (
                'run `QUORATE_SSL_KEY_PASSWORD="${SECRET_1:?}" quorate broker start f`\n'
                "after you have added these keys to the file: listener.name.a.ssl.key.password"
            ),
        ),
        ("process.roles=broker,controller", "f", "either a controller or a broker"),
    ],
)
def test_kafka_server_start_gets_the_line_for_the_role_of_its_file(
    tmp_path, monkeypatch, content, arguments, remedy
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "f").write_text(content)

    with pytest.raises(Exception) as caught:
        parsed(f"bin/kafka-server-start.sh {arguments}")

    assert remedy in translate(caught.value).remedy
