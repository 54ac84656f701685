"""Rewrites command lines in the style of kafka-*.sh, etcdctl or kubectl to Quorate's commands and options.

`AliasGroup` is the class of every group of commands. It rewrites a command line to the form that the parser
accepts: `topics --list`, `get topics`, `topics create orders`, `--bootstrap-server` before the
command, an en dash. If the command is ambiguous, the error says what to type. Option values are never changed.
"""

import itertools
import pathlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

import typer
import typer.core

from quorate.cli.terminal import command_line
from quorate.cli.terminal.given_values import check_values, reject_option_as_value
from quorate.cli.terminal.help_text import PlainHelp, usage
from quorate.cli.terminal.tokens import (
    COMMON,
    ETCDCTL_OPTIONS,
    OPTION_SYNONYMS,
    Token,
    Unparsable,
    option_arities,
    tokenize,
)
lazy from quorate.cli.terminal import name_completion
lazy from quorate.cli.terminal.node_files import start_remedy
lazy from quorate.cli.terminal.suggestions import stray_argument_error, task_advice

_VERB_SYNONYMS: Final = (
    ("list", "ls", "get"),
    ("describe", "show", "info", "get"),
    ("create", "add", "new"),
    ("alter", "set", "update", "edit", "modify"),
    ("delete", "remove", "unregister", "rm", "del", "drop"),
)
"""Rows of synonyms. If a group lacks the typed verb, the first verb of the row that it has is used."""
_VERBS: Final = frozenset(itertools.chain(*_VERB_SYNONYMS))
_COMMAND_ALIASES: Final[Mapping[tuple[str, ...], tuple[str, ...]]] = {
    ("kafka-topics",): ("topics",),
    ("kafka-configs",): ("configs",),
    ("kafka-acls",): ("acls",),
    ("kafka-reassign-partitions",): ("partitions", "reassign"),
    ("kafka-leader-election",): ("partitions", "elect-leaders"),
    ("kafka-delegation-tokens",): ("tokens",),
    ("kafka-features",): ("features",),
    ("kafka-metadata-quorum",): ("quorum",),
    ("kafka-cluster", "unregister-controller"): ("quorum", "unregister-controller"),
    ("kafka-cluster", "unregister"): ("brokers", "unregister"),
    ("kafka-cluster", "list-endpoints"): ("brokers", "list"),
    ("kafka-cluster", "cluster-id"): ("quorum", "describe"),
    ("kafka-storage",): ("storage",),
    ("kafka-dump-log",): ("log", "dump"),
    ("broker", "list"): ("brokers", "list"),
    ("broker", "describe"): ("brokers", "describe"),
    ("member", "list"): ("quorum", "describe"),
    ("endpoint", "status"): ("quorum", "status"),
    ("endpoint", "health"): ("quorum", "status"),
    ("status",): ("quorum", "status"),
}
"""Maps the first arguments of another tool's command line to the Quorate command."""
_UNSUPPORTED_COMMANDS: Final = {
    "kafka-server-stop": "send SIGTERM to the node; `quorate storage info CONFIG` shows its process id",
    "zookeeper-server-start": "run `quorate zookeeper start --directory DATA_DIR --listen HOST:PORT`",
    "zookeeper-server-stop": "send SIGTERM to the process of `quorate zookeeper start`",
    "lock": "did you mean `quorate zookeeper lock`?",
    "locks": "did you mean `quorate zookeeper lock`?",
}
"""The advice for Kafka scripts and likely guesses that are not Quorate commands."""
_MISSING_OPTIONS: Final = {
    (
        "format",
        "--cluster-id",
    ): "if the cluster has run before, `quorate quorum status` or a node's meta.properties shows the id;\n"
    "only for a new cluster, create an id with `quorate storage random-uuid`, and give it to every node",
}
"""The remedy for a command's required option, where the user may not know how to get a value."""
_CONFIG_OPTIONS: Final = ("--config", "-c")
"""The options with which Kafka's tools take a node's or a client's configuration file."""
_SUBJECTS: Final = {
    "topics": "--topic",
    "brokers": "--id",
    "quorum": "--id",
    "users": "--user",
    "features": "--feature",
}
"""For each group, the option that takes a value given without an option name."""
_GROUPS_WITH_CONFIGS: Final = ("topics", "configs")
"""The groups in which --config is a KEY=VALUE."""
_ARGUMENT_OPTIONS: Final = {
    "CONFIG": _CONFIG_OPTIONS,
    "CONFIG|DIRECTORY": _CONFIG_OPTIONS,
    "NODE_ID": ("--id", "-i", "--controller-id", "--node-id"),
}
"""Options that may supply a command's first argument, by the argument's name."""
_PATH_OPTIONS: Final = ("--file", "--files", "--path", "--dir", "--directory", "--data-dir")
_CLUSTER_NAME: Final = "kafka-cluster"
"""The name of the cluster resource, which many kafka-acls command lines put after the flag --cluster."""
_JSON: Final = "--json"
_OUTPUT: Final = ("--output", "-o", "--write-out", "-w", "--format")
_YES_OPTIONS: Final = ("--yes", "-y")
"""Options that every command accepts. They have no effect if it asks for no confirmation."""
_GENERAL_OPTIONS: Final = ("--", "--dry-run", "--validate-only", _JSON, *_YES_OPTIONS)
"""Arguments that are never meant as a value, even if the command does not declare them."""
_UNSUPPORTED_OPTIONS: Final = {
    "--zookeeper": "use --bootstrap-server HOST:PORT of a broker or controller, as in Kafka's tools since 3.0",
    "--authorizer-properties": "use --bootstrap-server HOST:PORT of a broker or controller",
    "--profile": "omit it: profiles are for the commands that connect with --bootstrap.\n"
    "The `profiles` commands take the name as an argument",
    "--force": "this command has no --force; --yes skips confirmations",
    "--config": "use `quorate configs alter --topic NAME --add-config KEY=VALUE`",
    **dict.fromkeys((_JSON, "--output"), "this command has only text output"),
    **dict.fromkeys(
        ("--cacert", "--cert"),
        "put the TLS settings in the file of --command-config (docs/security.md)",
    ),
    **dict.fromkeys(("--command-timeout", "--dial-timeout"), "use --timeout SECONDS"),
    "--cluster-metadata-decoder": "omit it: metadata records are always decoded",
    "--admin.config": "use --command-config FILE",
    "--add-config": "use `quorate configs alter`, `quorate quotas alter` or `quorate users alter`",
    "--delete-config": "use `quorate configs alter`, `quorate quotas alter` or `quorate users alter`",
    "--throttle": "give it to the command that starts the moves, such as `quorate partitions reassign execute`",
    "--status": "use `quorate quorum status`",
    "--replication": "use `quorate quorum describe`",
    "--unregister": "stop the controller once it is not a voter any more, then run "
    "`quorate quorum unregister-controller --id ID`",
    "--user": "use `quorate users` for passwords, `quorate quotas` for quotas",
    "--client": "use `quorate quotas`",
    "--ip": "use `quorate quotas`",
    "--user-defaults": "use `quorate quotas`",
    "--client-defaults": "use `quorate quotas`",
    "--ip-defaults": "use `quorate quotas`",
}
"""Options of other tools, and the remedy if the given command lacks them."""


class AliasGroup(PlainHelp, typer.core.TyperGroup):
    """A group of commands that accepts other word orders and names."""

    def load(self, name: str, command: Any) -> Any:
        """Returns the real command for an entry of the group. Lazy groups override this to import it."""
        return command

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if ctx.resilient_parsing:  # set during shell completion
            args = self._command_first(name_completion.rejoined(args), is_root=ctx.parent is None)
            name_completion.attach(ctx.command_path.split()[1:], self, args)
        else:
            args = self._command_first(args, is_root=ctx.parent is None)
            _record(ctx, args)
            if ctx.parent is None and args:
                _reject_with_remedy(args[0], args[1:])
            own = option_arities(self)
            for token in itertools.takewhile(lambda token: token.name, tokenize(args, own)):
                reject_option_as_value(token, own)
            check_values(ctx, args)
        return super().parse_args(ctx, args)

    def invoke(self, ctx: Any) -> Any:
        try:
            return super().invoke(ctx)
        except typer.BadParameter as error:
            remedy = _missing_option_remedy(error)
            if remedy is None:
                raise
            raise Unparsable(error.format_message(), remedy=remedy) from error

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if not ctx.resilient_parsing and args[0] not in self.commands and not args[0].startswith("-"):
            tokens = list(tokenize(args[1:], dict.fromkeys((*COMMON, *ETCDCTL_OPTIONS), True)))
            if remedy := task_advice(ctx, _script_name(args[0]), tokens):
                raise Unparsable(f"No such command {args[0]!r}.", remedy=remedy)
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None:
            command = self.load(name or "", command)
        if command is None or isinstance(command, typer.core.TyperGroup):
            return name, command, rest
        if ctx.resilient_parsing:
            path = (*ctx.command_path.split()[1:], name or "")
            name_completion.attach(path, command, rest, _SUBJECTS.get(ctx.info_name))
        else:
            command_ctx = command.context_class(command, ctx, name, **command.context_settings)
            _record(command_ctx, rest)  # for the errors of the next line
            rest = _normalized(ctx, command, rest)
            _record(command_ctx, rest)
            check_values(command_ctx, rest)
        return name, command, rest

    def _command_first(self, args: list[str], *, is_root: bool) -> list[str]:
        """Moves the command before all options except the group's own; `--create` may be the command."""
        own, common = option_arities(self), (*COMMON, *ETCDCTL_OPTIONS)
        tokens = list(tokenize(args, {**dict.fromkeys(common, True), **own}))
        own_options = list(itertools.takewhile(lambda token: token.name in own, tokens))
        others = tokens[len(own_options) :]
        at = next((at for at, token in enumerate(others) if token.name not in (*common, _JSON)), None)
        if at is not None and others[at].name:
            named = [at for at, token in enumerate(others) if self._find_command(token.argv[0].lstrip("-"))]
            at = next(iter(sorted(named, key=lambda at: not others[at].name)), None)
        if at is None:
            return args
        first, *rest = self._translate_command(
            others[at].argv[0].lstrip("-"), _original_args(others[at + 1 :]), is_root=is_root
        )
        return [*_original_args(own_options), first, *_original_args(others[:at]), *rest]

    def _translate_command(self, first: str, rest: list[str], *, is_root: bool) -> list[str]:
        """Returns the command line with the command translated to its Quorate name."""
        if first == "help":
            return [*rest, "--help"]
        if is_root:
            typed = (_script_name(first), *rest)
            if _removes_throttles(typed):
                typed = (*typed, "--remove-throttles")
            if typed[0] == "kafka-topics" and "--list" in typed:
                typed = (*typed, "--names-only")
            for phrase, replacement in _COMMAND_ALIASES.items():
                if typed[: len(phrase)] == phrase:
                    return [*replacement, *typed[len(phrase) :]]
            if first in _VERBS and rest:
                group = f"{rest[0]}s" if f"{rest[0]}s" in self.commands else self._find_command(rest[0])
                if group is not None:
                    return [group, first, *rest[1:]]
        return [self._find_command(first) or first, *rest]

    def _find_command(self, arg: str) -> str | None:
        """Returns the command that matches an argument exactly, in the singular or plural, or as a synonymous verb."""
        for candidate in (arg, f"{arg}s", arg.removesuffix("s")):
            if candidate in self.commands:
                return candidate
        same = (verb for row in _VERB_SYNONYMS if arg in row for verb in row if verb in self.commands)
        return next(same, None)


def wants_json(args: Sequence[str]) -> bool:
    """Tells whether a command line that could not be parsed asks for JSON output."""
    tokens = tokenize(args, dict.fromkeys((*COMMON, *_OUTPUT), True))
    formats = [token.argv for token in tokens if token.name in (*_OUTPUT, _JSON)]
    return bool(formats) and "".join(formats[-1]).endswith("json")


def _record(ctx: Any, args: Sequence[str]) -> None:
    command_line.record(ctx.find_root().command, ctx.command_path.split()[1:], ctx.command, args)


def _removes_throttles(typed: Sequence[str]) -> bool:
    """Tells whether Kafka's tool removes throttles with this command line. Quorate's `verify` only lists them."""
    options = {token.name for token in tokenize(typed, {})}
    is_verify = typed[0] == "kafka-reassign-partitions" and "--verify" in options
    return is_verify and "--preserve-throttles" not in options


def _missing_option_remedy(error: Any) -> str | None:
    if type(error).__name__ != "MissingParameter":  # typer does not export this class
        return None
    return _MISSING_OPTIONS.get((error.ctx.command.name, error.param.opts[0]))


def _normalized(ctx: Any, command: Any, args: Sequence[str]) -> list[str]:
    """Returns the arguments after a command, with option aliases translated to Quorate's names."""
    takes_value = option_arities(command)
    _reject_options_of_program(ctx, command, args, takes_value)
    aliases = {
        alias: takes_value[name]
        for alias, name in OPTION_SYNONYMS.items()
        if name in takes_value and alias not in takes_value
    }
    first_argument = next((param.metavar or "" for param in _arguments(command)), "").strip("[]")
    argument_options = _ARGUMENT_OPTIONS.get(first_argument, ())
    aliases |= {name: True for name in argument_options if name not in takes_value}
    tokens: list[Token] = []
    for token in tokenize(args, {**takes_value, **aliases}):
        reject_option_as_value(token, (*takes_value, *aliases, *_GENERAL_OPTIONS))
        if takes_value.get(token.name):
            tokens.append(_without_equals_sign(token))
        elif token.argv == (_CLUSTER_NAME,) and tokens and tokens[-1].name == "--cluster":
            continue
        elif token.name in takes_value or token.name in ("", "--"):
            tokens.append(token)
        elif token.argv == (_JSON,) and "--output" in takes_value:
            tokens.append(Token("--output", ("--output", "json")))
        elif token.name == _JSON and "--output" in takes_value:
            raise Unparsable(
                "The option --json takes no value.", remedy="use --output json or --output table"
            )
        elif token.name in _PATH_OPTIONS and first_argument:
            line = " ".join((ctx.command_path, command.name, *usage(command)))
            remedy = f"the usage is `{line}`; add --help for the options"
            raise Unparsable(f"No such option: {token.name}", remedy=remedy)
        elif token.name in argument_options:
            tokens.insert(0, Token("", token.value or ("",)))
        elif token.name == "--override" and command.name == "start" and first_argument == "CONFIG":
            raise Unparsable("No such option: --override", remedy=_start_remedy(args, ctx.info_name))
        elif (
            token.name in _CONFIG_OPTIONS
            and "--command-config" in takes_value
            and ctx.info_name not in _GROUPS_WITH_CONFIGS
        ):
            raise Unparsable(f"No such option: {token.name}", remedy="use --command-config FILE")
        elif token.name == "--topic" and ctx.info_name == "guardrails":
            raise Unparsable("No such option: --topic", remedy="a topic's guardrail is protect.topic.NAME")
        elif token.name in aliases:
            name = OPTION_SYNONYMS[token.name]
            tokens.append(Token(name, (name, *token.value)))
        elif token.name in _YES_OPTIONS or token.name == f"--{command.name}":
            continue
        elif token.name in _UNSUPPORTED_OPTIONS:
            raise Unparsable(f"No such option: {token.name}", remedy=_UNSUPPORTED_OPTIONS[token.name])
        else:
            tokens.append(token)
    are_all_known = all(token.name in ("", "--", *takes_value) for token in tokens)
    if are_all_known and not _arguments(command):
        tokens = _with_subject(ctx, command, tokens)
    return [arg for token in tokens for arg in token.argv]


def _without_equals_sign(token: Token) -> Token:
    """Rewrites `-t=ID`, which Kafka's tools accept. The parser would read the value as `=ID`."""
    if token.value == ("",):
        return Token(token.name, (token.name, ""))
    if not token.name.startswith("--") and token.argv[0].startswith(f"{token.name}="):
        return Token(token.name, ("".join((token.name, *token.value)),))
    return token


def _reject_options_of_program(
    ctx: Any, command: Any, args: Sequence[str], takes_value: Mapping[str, bool]
) -> None:
    """Rejects a program's options unless they follow "--", as in `lock PATH -- sh -c …`.

    Quorate's options may follow the program, except -h, which is often meant for the program.
    """
    arguments = _arguments(command)
    if not arguments or arguments[-1].metavar != "COMMAND":
        return
    positional_count = 0
    for token in tokenize(args, takes_value):
        positional_count += not token.name
        if positional_count >= len(arguments) and (
            token.name == "-h" or token.name not in ("", "--", *takes_value)
        ):
            remedy = (
                f"if it belongs to COMMAND, put -- first: `{ctx.command_path} {command.name} PATH -- COMMAND`"
            )
            raise Unparsable(f"Unexpected option after COMMAND: {token.name}", remedy=remedy)


def _arguments(command: Any) -> list[Any]:
    return [param for param in command.params if param.param_type_name == "argument"]


def _script_name(arg: str) -> str:
    return pathlib.PurePath(arg).name.removesuffix(".sh")


def _reject_with_remedy(first: str, rest: Sequence[str]) -> None:
    """Says what to type instead of Kafka's scripts that start and stop servers, or of a likely guess."""
    name = _script_name(first)
    remedy = _start_remedy(rest, None) if name == "kafka-server-start" else _UNSUPPORTED_COMMANDS.get(name)
    if remedy is not None:
        raise Unparsable(f"No such command {first!r}.", remedy=remedy)


def _start_remedy(args: Sequence[str], role: str | None) -> str:
    """Returns what to run instead of `kafka-server-start.sh [-daemon] FILE [--override KEY=VALUE]…`."""
    tokens = list(tokenize(args, dict.fromkeys(("--override", *_CONFIG_OPTIONS), True)))
    files = (arg for token in tokens if token.name in ("", *_CONFIG_OPTIONS) for arg in token.value)
    pairs = (arg.partition("=") for token in tokens if token.name == "--override" for arg in token.value)
    overrides = {key: value for key, _, value in pairs}
    return start_remedy(next(files, "CONFIG"), overrides, role, in_background="-daemon" in args)


def _reject_split_time(command: Any, tokens: Sequence[Token]) -> None:
    """Rejects a word after a time. It proposes no command, because the first word alone names another time."""
    times = [name for param in command.params if param.metavar == "TIME|OFFSET" for name in param.opts]
    for previous, token in itertools.pairwise(tokens):
        if previous.name in times and not token.name:
            raise Unparsable(
                f"Unexpected argument {token.argv[0]!r} after the time of {previous.name}.",
                remedy="put a time with spaces in quotation marks, such as\n"
                "'2026-03-02 13:47' or '13:47 UTC'. Ten minutes ago is 10m",
            )


def _with_subject(ctx: Any, command: Any, tokens: list[Token]) -> list[Token]:
    """Turns adjacent positional arguments into the group's subject option: `create orders` gets --topic."""
    positions = [at for at, token in enumerate(tokens) if not token.name]
    _reject_split_time(command, tokens)
    subject = _SUBJECTS.get(ctx.info_name or "", "--topic")
    option = next((param for param in command.params if subject in param.opts), None)
    if not positions or option is None:
        return tokens
    is_given = any(token.name in option.opts for token in tokens)
    are_adjacent = positions[-1] - positions[0] == len(positions) - 1
    is_clear = ctx.info_name in _SUBJECTS and not is_given and are_adjacent
    if not is_clear or (len(positions) > 1 and not option.multiple):
        raise stray_argument_error((*ctx.command_path.split()[1:], command.name), command, tokens, option)
    named = [Token(subject, (subject, tokens[at].argv[0])) for at in positions]
    return [*tokens[: positions[0]], *named, *tokens[positions[-1] + 1 :]]


def _original_args(tokens: Sequence[Token]) -> list[str]:
    return [arg for token in tokens for arg in token.typed]
