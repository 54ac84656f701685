"""Empty and repeated values, for every option and argument of every command. The lines are parsed, and not run."""

import contextlib
import functools
import itertools
import pathlib
import re
import shlex
import socket

import pytest

from quorate.cli import app
from quorate.cli.terminal.lazy import Entry, walk
from quorate.cli.terminal.tokens import OPTION_SYNONYMS, Unparsable, UsageError, options_by_name
from tests.rigs.commands import call_main

ROOT = app.root()
BLANK = (" ", "\t\r\n", "\xa0")
COMMAS = (",", " , ,")
LAST_VALUE_WINS = {
    "--bootstrap", "--zookeeper", "--command-config", "--broker-command-config", "--zookeeper-config",
    "--controller-command-config",
    "--timeout", "--session-timeout", "--output", "--log-format", "--name", "--keep", "--fallback-directory",
}  # fmt: skip
RESOURCES = {"--topic", "--group", "--transactional-id", "--delegation-token", "--user-principal"}
TAKE_BLANK_NAMES = {
    ("acls", "list"): RESOURCES,
    ("acls", "remove"): RESOURCES | {"--allow-host", "--deny-host"},
    ("quotas", "alter"): {"--user", "--client"},
    ("users", "delete"): {"--user"},
}
_cached_load = functools.cache(Entry.load)


@pytest.fixture(autouse=True)
def _build_each_command_once(monkeypatch):
    monkeypatch.setattr(Entry, "load", _cached_load)


def refusal(*args):
    """Returns the error that precedes the conversion of the values, or an empty text."""
    command, context, name, rest = ROOT, None, "quorate", list(args)
    try:
        with contextlib.suppress(UsageError):
            while hasattr(command, "commands"):
                context = command.make_context(name, rest, parent=context)
                if not (rest := [*context._protected_args, *context.args]):
                    break
                name, command, rest = command.resolve_command(context, rest)
    except Unparsable as error:
        return error.text()
    return ""


def is_refused_as_empty(*args):
    return re.search("why: the value (is empty|has only commas)", refusal(*args)) is not None


@pytest.fixture(params=[True, pytest.param(False, marks=pytest.mark.slow)], ids=["acls", "other groups"])
def options(request):
    """Each option that takes a value, with its command and all its spellings."""
    rows = []
    for path, command in walk(ROOT):
        own = options_by_name(command)
        for option in dict.fromkeys(own.values()):
            aliases = [
                alias for alias, name in OPTION_SYNONYMS.items() if name in option.opts and alias not in own
            ]
            if not option.is_flag:
                rows.append((path, option, [*option.opts, *aliases]))
    assert len(rows) > 500
    return [row for row in rows if (row[0][:1] == ("acls",)) == request.param]


def test_every_option_rejects_an_empty_value(options):
    for path, option, names in options:
        for name in names:
            assert is_refused_as_empty(*path, name, "")
            assert is_refused_as_empty(*path, f"{name}=")
        name = names[0]
        assert is_refused_as_empty(*path, name, "1", name, "")
        assert is_refused_as_empty(*path, name, "", name, "1") == (name not in LAST_VALUE_WINS), (
            path,
            option,
        )


def test_every_option_rejects_blanks_and_a_list_without_entries(options):
    for (path, _, (name, *_)), value in itertools.product(options, BLANK + COMMAS):
        is_text = name in ("--password", "--identifier") and value in COMMAS
        is_literal = is_text or name in TAKE_BLANK_NAMES.get(path, ())
        assert is_refused_as_empty(*path, name, value) != is_literal, (path, name, value)


def test_no_option_takes_the_next_option_as_its_value(options):
    for path, _, names in options:
        for name in names:
            assert f"the value is missing before {names[0]}" in refusal(*path, name, names[0]), (path, name)
        joined = refusal(*path, f"{names[0]}={names[0]}")
        assert joined == "" or f"'{names[0]}' is not a whole number" in joined


@pytest.mark.parametrize(
    "following", ["--dry-run", "\u2013dry-run", "--bootstrap=h:1", "--endpoints=h:1", "--json", "-y", "--"]
)
@pytest.mark.parametrize("line", ["topics delete --topic a", "kafka-topics.sh --delete", "acls add"])
def test_an_unquoted_empty_variable_does_not_consume_an_option(line, following):
    assert "the value is missing" in refusal(*line.split(), "--topic", following)


def test_every_argument_rejects_an_empty_value():
    for path, command in walk(ROOT):
        count = sum(param.param_type_name == "argument" for param in command.params)
        for at, value, separator in itertools.product(range(count), ("", *BLANK, *COMMAS), ([], ["--"])):
            args = [value if index == at else "1" for index in range(count)]
            assert is_refused_as_empty(*path, *separator, *args), (path, args)


def test_every_single_valued_option_rejects_two_different_values(options):
    for path, option, names in options:
        may_repeat = option.multiple or names[0] in LAST_VALUE_WINS
        assert refusal(*path, names[0], "1", names[-1], "1") == ""
        for name in names:
            error = refusal(*path, names[0], "71", f"{name}=72" if name.startswith("--") else f"{name}72")
            assert error == "" if may_repeat else "repeated with different values" in error, (path, name)
            assert "72" not in error


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("kafka-acls.sh --add --operation '' --topic a", "Invalid --operation."),
        ("acls add \u2013operation=", "Invalid --operation."),
        ("--bootstrap-server '' topics list", "Invalid --bootstrap."),
        ("get topics ''", "Invalid --topic."),
        ("topics rm a ''", "Invalid --topic."),
        ("kafka-storage.sh format -t a --config=", "Invalid CONFIG."),
        ("quorum remove-controller --controller-id ''", "Invalid NODE_ID."),
        ("quorum add-controller --id", "Invalid NODE_ID."),
        ("--command-config --dry-run topics delete a", "Invalid --command-config."),
        ("log verify a ''", "Invalid DIRECTORY."),
        ("quotas alter --user ' ' --add-config a=1", "Invalid --user."),
        ("storage format f -st a -gt b", "--cluster-id / -t is repeated"),
        (
            "kafka-configs.sh --entity-type topics --describe --entity-type brokers",
            "--entity-type is repeated",
        ),
        ("zookeeper dump f --acls --no-acls", "--acls contradicts --no-acls"),
    ],
)
def test_the_rules_apply_to_the_forms_of_other_tools(line, expected):
    assert refusal(*shlex.split(line)).startswith(expected)


@pytest.mark.parametrize(
    "line",
    [
        "configs alter --topic a,,b, --add-config k=",
        "zookeeper lock /a -- printf '' --wait 1 --wait 2",
        "topics create a --dry-run --validate-only",
        "topics list --topic '' --help",
        "zookeeper lock /a -- --wait",
        "storage format f -t -tKx0Vb3QwKjzr1qZcJHyg",
        "users create a --password --secret",
        "tokens create --max-life-time-period -1",
    ],
)
def test_values_with_a_meaning_are_accepted(line):
    assert refusal(*shlex.split(line)) == ""


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("configs alter --topic a --add-config-file /dev/null", "/dev/null has no configs"),
        ("tokens create --renewer-principal User:a,User:b", "is read as one principal"),
        ("tokens create --owner-principal User:User:a", "--owner-principal 'User:a'"),
        ("tokens create --owner-principal user:a", "or add --as-typed"),
        ("tokens create --owner-principal user:a --as-typed", "warning: user:a matches no client"),
    ],
)
def test_a_value_without_effect_is_named_before_any_request(line, warning):
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{refusing.getsockname()[1]}"
        assert warning in call_main(*line.split(), "--bootstrap", address, "--timeout", 0.1).err


def test_a_refusal_is_a_usage_error_in_the_last_output_format():
    ran = call_main("-o", "table", "topics", "list", "--topic=", "--json").checked(2)
    assert ran.json()["error"]["what"] == "Invalid --topic."


@pytest.mark.parametrize(
    ("line", "variable"), [("topics list", "BOOTSTRAP"), ("zookeeper ls /", "ZOOKEEPER")]
)
@pytest.mark.parametrize(("value", "expected"), [("", "No "), (" ", "Invalid "), (",", "Invalid ")])
def test_an_empty_variable_is_unset_and_a_blank_one_is_invalid(line, variable, value, expected, monkeypatch):
    monkeypatch.setenv(f"QUORATE_{variable}", value)
    assert call_main(*line.split()).checked(2).err.startswith(expected)


def test_the_manual_and_the_deployment_files_pass_no_empty_or_repeated_value():
    top = pathlib.Path(__file__).parents[3]
    files = [*top.glob("*.md"), *top.glob("docs/**/*.md"), *top.glob("configs/deploy/**/*")]
    skipped = ("CHANGELOG.md", "upgrading.md")  # they quote refused lines
    text = "\n".join(
        file.read_text(errors="replace") for file in files if file.is_file() and file.name not in skipped
    )
    lines = set(re.findall(r"\bquorate ([a-z][^`\n|;&]* --[^`\n|;&]*)", text.replace("\\\n", " ")))
    assert len(lines) > 100
    for line in lines:
        with contextlib.suppress(ValueError):  # a quotation that continues on the next line
            args = [arg for arg in shlex.split(line, comments=True) if arg != "--help"]
            assert not re.search(
                "the value |repeated|contradicts", refusal(*args).partition("what to do")[0]
            ), line


def test_every_integer_option_and_argument_takes_only_digits_and_a_minus_sign():
    checked = 0
    for path, command in walk(ROOT):
        arguments = [param for param in command.params if param.param_type_name == "argument"]
        for param in command.params:
            if param.type_descriptor.item_type is not int:
                continue
            is_argument = param in arguments
            before = ["--", *["1"] * arguments.index(param)] if is_argument else [param.opts[0]]
            after = ["1"] * (len(arguments) - arguments.index(param) - 1) if is_argument else []
            assert "'1.000' is not a whole number" in refusal(*path, *before, "1.000", *after), (path, param)
            assert refusal(*path, *before, "-10", *after) == "", (path, param)
            checked += 1
    assert checked > 60


@pytest.mark.parametrize(
    "value", ["1.000", "1.0", "1_000", "+1", " 1", "1\n", "1e3", "0x1", "\u0661", "--1", "-"]
)
def test_a_malformed_whole_number_is_a_usage_error_that_shows_it(value):
    ran = call_main("topics", "create", "--topic", "a", f"--partitions={value}").checked(2)

    assert f"Invalid value for '--partitions'.\n  why: {value!a} is not a whole number\n" in ran.err
