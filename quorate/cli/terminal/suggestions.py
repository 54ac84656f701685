"""Finds the command that a user probably meant. Imported only after an unknown command or argument was typed.

A suggestion is printed and never run, because a wrong guess could change a cluster.
"""

import difflib
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

from quorate.cli.terminal import command_line
from quorate.cli.terminal.tokens import COMMON, ETCDCTL_OPTIONS, Token, Unparsable, options_by_name

_Path = tuple[str, ...]

_MAX_SUGGESTIONS: Final = 4
_RELATED_GROUPS: Final = (
    {"broker", "kafka"},
    {"controller", "quorum", "cluster", "member", "voter"},
    {"snapshot", "storage", "log", "backup"},
    {"zookeeper", "zk", "ensemble"},
    {"migrate", "migration"},
)
"""Nouns, in the singular, that users confuse with each other. Not all of them are command groups."""
_BACKUP: Final = (
    "back up with `quorate snapshot save FILE`, check a backup with `quorate snapshot verify FILE`,\n"
    "and restore it with `quorate storage restore FILE CONFIG`"
)
_KAFKA_TOOL: Final = "Quorate manages only metadata: use Kafka's own tool"
_TASKS: Final = {
    "backup, snapshot create, snapshot take, snapshot status, snapshot list": _BACKUP,
    "stop, shutdown, restart, kafka down": "for a graceful shutdown, send SIGTERM to the process;\n"
    "`quorate storage info CONFIG` shows the process id of a controller or broker",
    "decommission": "for a broker, run `quorate brokers drain --id ID`, stop it, then run "
    "`quorate brokers unregister --id ID`;\nfor a controller, run `quorate quorum remove-controller NODE_ID`",
    "health, cluster status": "use `quorate cluster health`",
    "alarm, leader, endpoint, controller list, quorum list, voter list": "use `quorate quorum status`",
    "broker status": "use `quorate brokers describe`",
    "partition list, partition describe": "use `quorate topics describe`",
    "partition add, partition create": "use `quorate topics alter --topic NAME --partitions COUNT`",
    "protect, unprotect": "use `quorate guardrails set protect.topic.NAME`,\n"
    "and lift the protection with `quorate guardrails remove protect.topic.NAME`",
    "member promote": "use `quorate quorum add-controller NODE_ID`",
    "move-leader, transfer-leader": "use `quorate quorum move-leader NODE_ID`;\n"
    "for partition leaders, use `quorate partitions elect-leaders` or `quorate brokers demote`",
    "init, bootstrap": "if the cluster has run before, see docs/recovery.md; for a new one, "
    "use `quorate storage format CONFIG`, or `quorate dev` for a local cluster",
    "controller run, broker run, zookeeper run, serve, server": "use `quorate controller start CONFIG`, "
    "`quorate broker start CONFIG` or `quorate zookeeper start ZOO_CFG`",
    "kafka start": "for a local development cluster, use `quorate kafka up`;\n"
    "for any other, see docs/kafka-brokers.md#production",
    "passwd, password": "use `quorate users alter`",
    "role, auth, grant, revoke": "use `quorate users` for credentials, and `quorate acls` for permissions",
    "defrag, compact, compaction": "nodes take snapshots and delete old log segments automatically;\n"
    "`quorate storage info CONFIG` shows both",
    "kafka-metadata-shell, shell": "use `quorate image ls`, `quorate image cat` or `quorate image tree`",
    "kafka-client-metrics": "use `quorate configs describe` or `quorate configs alter`",
    "kafka-cluster": "use `quorate cluster id`, `quorate brokers list` or `quorate brokers unregister`",
    "zkserver": "use `quorate zookeeper start ZOO_CFG`",
    "zkcli, zookeeper-shell, put, txn, lease, zookeeper set, zookeeper create, zookeeper delete": "read znodes with "
    "`quorate zookeeper ls` and `quorate zookeeper get`; write them with any ZooKeeper client",
    "produce, kafka-console-producer": f"{_KAFKA_TOOL}, `kafka-console-producer.sh`",
    "consume, kafka-console-consumer": f"{_KAFKA_TOOL}, `kafka-console-consumer.sh`",
    "group, consumer-group, lag, kafka-consumer-group": f"{_KAFKA_TOOL}, `kafka-consumer-groups.sh`",
    "kafka-get-offset, kafka-log-dir, kafka-delete-record, kafka-transaction, kafka-broker-api-version": _KAFKA_TOOL,
    "man, manual, documentation": "use `quorate docs`",
}
"""Tasks that share no word with their command: comma-separated `WORD` or `NOUN VERB` phrases, and the advice."""


def walk(group: Any, path: _Path = ()) -> Iterator[tuple[_Path, Any]]:
    """Yields every command and group below a group, with its path. Imports all their modules."""
    for name, placeholder in group.commands.items():
        command = group.load(name, placeholder)
        yield (*path, name), command
        if hasattr(command, "commands"):
            yield from walk(command, (*path, name))


def unknown_command_remedy(
    ctx: Any, word: str, rest: Sequence[Token], synonyms: Sequence[Collection[str]]
) -> str:
    """Says what to type instead of `word`, which is not a command of the context's group, and the `rest` of the line.

    Each row of `synonyms` has verbs with the same meaning.
    """
    group = tuple(ctx.command_path.split()[1:])
    typed_name = _singular(word)
    # A group supplies the noun. At the top level, the user has typed NOUN VERB or VERB NOUN.
    second = next((token for token in rest if token.name not in (*COMMON, *ETCDCTL_OPTIONS, "--json")), None)
    other = _singular(group[0] if group else second.argv[0].lstrip("-") if second else "")
    if advice := _task_advice(f"{other} {typed_name}", f"{typed_name} {other}", typed_name):
        return advice
    root = ctx.find_root().command
    matches = _with_noun_and_verb(root, other, typed_name, synonyms) or _with_noun_and_verb(
        root, typed_name, other, synonyms
    )
    if matches and not group:
        rest = [token for token in rest if token is not second]
    paths: Sequence[_Path] = (
        matches
        or [
            (*group, name)
            for name in difflib.get_close_matches(word.lower(), ctx.command.commands, cutoff=0.75)
        ]
        or _search_all_groups(root, typed_name, synonyms if group else ())
        or [(name,) for name in root.commands if _singular(name) in _related(typed_name)]
    )
    if 0 < len(paths) <= _MAX_SUGGESTIONS:
        args = [arg for token in rest for arg in token.typed]
        commands = (f"`{command_line.related(*root.standard_order([*path, *args]))}`" for path in paths)
        return f"did you mean {' or '.join(commands)}?"
    return f"choose one of {', '.join(ctx.command.commands)};\nsee `{ctx.command_path} --help`"


def stray_argument_error(path: _Path, command: Any, tokens: Sequence[Token], subject: Any) -> Unparsable:
    """Returns the error for positional arguments that may, or may not, be values of the option `subject`."""
    strays = [at for at, token in enumerate(tokens) if not token.name]
    secrets = list(command_line.secret_marks(command, tokens))
    if path[0] == "users" or any(secrets[at] for at in strays):
        return Unparsable(
            "Unexpected argument; it is not shown, because it may be a secret.",
            remedy="put its option before it, or quote the value that it belongs to",
        )
    options, name = options_by_name(command), subject.opts[0]
    for at in strays:
        arg = tokens[at].argv[0]
        previous = options.get(tokens[at - 1].name) if at else None
        if previous is None or previous is subject:
            continue
        if previous.is_flag and (previous.opts[0] == "--cluster" or arg.lower() in ("true", "false")):
            return Unparsable(f"Unexpected argument {arg!r}.", why=f"{tokens[at - 1].name} takes no value")
        if previous.multiple:
            remedy = f"put its option before it, such as {previous.opts[0]} or {name}"
            return Unparsable(f"Unexpected argument {arg!r}.", remedy=remedy)
    what = f"Unexpected argument {tokens[strays[-1]].argv[0]!r}."
    if not subject.multiple and sum(token.name in ("", *subject.opts) for token in tokens) > 1:
        return Unparsable(what, remedy=f"run the command once for each {name}")
    args = (arg for token in tokens for arg in (token.argv if token.name else (name, *token.argv)))
    return Unparsable(what, remedy=f"did you mean `{command_line.related(*path, *args)}`?")


def _task_advice(*phrases: str) -> str | None:
    advice = {_singular(phrase): text for keys, text in _TASKS.items() for phrase in keys.split(", ")}
    return next((advice[phrase] for phrase in phrases if phrase in advice), None)


def _with_noun_and_verb(root: Any, noun: str, verb: str, synonyms: Sequence[Collection[str]]) -> list[_Path]:
    """Searches the noun's own groups before related ones, and for the verb itself before its synonyms."""
    for verbs in ({verb}, {_singular(name) for row in synonyms if verb in row for name in row}):
        for nouns in ({noun}, _related(noun)):
            matches = [path for path in _commands_of(root, nouns) if verbs & _names(path)]
            if matches:
                return matches
    return []


def _commands_of(root: Any, nouns: Collection[str]) -> Iterator[_Path]:
    """Yields the commands of these groups. Unlike `walk`, it imports no other group."""
    for group, placeholder in root.commands.items():
        if _singular(group) in nouns:
            yield from ((group, name) for name in getattr(root.load(group, placeholder), "commands", ()))


def _search_all_groups(root: Any, typed_name: str, general_verbs: Sequence[Collection[str]]) -> list[_Path]:
    """Searches all groups, except for a general verb: `log delete` must not suggest `topics delete`."""
    if any(typed_name in row for row in general_verbs):
        return []
    paths = [path for path, _ in walk(root)]
    exact = [path for path in paths if _singular(path[-1]) == typed_name]
    return exact or [path for path in paths if typed_name in _names(path)]


def _names(path: _Path) -> set[str]:
    """The command's name, and the verb with which a name such as `add-controller` begins."""
    return {_singular(path[-1]), path[-1].partition("-")[0]}


def _related(noun: str) -> set[str]:
    return next((nouns for nouns in _RELATED_GROUPS if noun in nouns), set())


def _singular(name: str) -> str:
    return name if name == "ls" else name.lower().removesuffix("s")
