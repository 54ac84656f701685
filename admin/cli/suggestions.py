"""Finds the command that a user probably meant. Imported only after an unknown command was typed.

A suggestion is printed and never run, because a wrong guess could change a cluster.
"""

import difflib
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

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
_TASKS: Final = {
    "backup, snapshot create, snapshot take, snapshot status, snapshot list": _BACKUP,
    "stop, shutdown, restart, kafka down": "for a graceful shutdown, send SIGTERM to the process;\n"
    "`quorate storage info CONFIG` shows the process id of a controller or broker",
    "decommission": "for a broker, run `quorate brokers drain --id ID`, stop it, then run "
    "`quorate brokers unregister --id ID`;\nfor a controller, run `quorate quorum remove-controller NODE_ID`",
    "health, alarm, leader, endpoint, controller list, quorum list, voter list": "use `quorate quorum status`",
    "broker status": "use `quorate brokers describe`",
    "partition list, partition describe": "use `quorate topics describe`",
    "partition add, partition create": "use `quorate topics alter --topic NAME --partitions COUNT`",
    "member promote": "use `quorate quorum add-controller NODE_ID`",
    "move-leader, transfer-leader": "restart the active controller: it hands over leadership on SIGTERM;\n"
    "for partition leaders, use `quorate partitions elect-leaders` or `quorate brokers demote`",
    "init, bootstrap": "use `quorate storage format CONFIG`, or `quorate dev` for a local cluster",
    "controller run, broker run, zookeeper run, serve, server": "use `quorate controller start CONFIG`, "
    "`quorate broker start CONFIG` or `quorate zookeeper start ZOO_CFG`",
    "kafka start": "use `quorate kafka up`",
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
    "produce, consume, group, consumer-group, kafka-console-producer, kafka-console-consumer, kafka-consumer-group, "
    "kafka-get-offset, kafka-log-dir, kafka-delete-record, kafka-transaction, kafka-broker-api-version": "Quorate "
    "manages only metadata: run Kafka's own tool against a Kafka broker.\n`quorate kafka up` starts one locally",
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


def unknown_command_remedy(ctx: Any, args: Sequence[str], synonyms: Sequence[Collection[str]]) -> str:
    """Says what to type instead of `args`, whose first word is not a command of the context's group.

    Each row of `synonyms` has verbs with the same meaning.
    """
    group = tuple(ctx.command_path.split()[1:])
    typed_name = _singular(args[0])
    # A group supplies the noun. At the top level, the user has typed NOUN VERB or VERB NOUN.
    other = _singular(group[0] if group else "".join(args[1:2]))
    if advice := _task_advice(f"{other} {typed_name}", f"{typed_name} {other}", typed_name):
        return advice
    root = ctx.find_root().command
    matches = (
        _with_noun_and_verb(root, other, typed_name, synonyms)
        or _with_noun_and_verb(root, typed_name, other, synonyms)
        or [
            (*group, name)
            for name in difflib.get_close_matches(args[0].lower(), ctx.command.commands, cutoff=0.75)
        ]
        or _search_all_groups(root, typed_name, synonyms if group else ())
        or [(name,) for name in root.commands if _singular(name) in _related(typed_name)]
    )
    if 0 < len(matches) <= _MAX_SUGGESTIONS:
        return f"did you mean {' or '.join('`quorate ' + ' '.join(path) + '`' for path in matches)}?"
    return f"choose one of {', '.join(ctx.command.commands)};\nsee `{ctx.command_path} --help`"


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
