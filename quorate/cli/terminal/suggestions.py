"""Gives advice for an unknown command or argument. Typer itself suggests the right name for a misspelt command.

A suggestion is printed and never run, because a wrong guess could change a cluster.
"""

from collections.abc import Sequence
from typing import Any, Final

from quorate.cli.terminal import command_line
from quorate.cli.terminal.tokens import COMMON, ETCDCTL_OPTIONS, Token, Unparsable, options_by_name

_BACKUP: Final = (
    "back up with `quorate snapshot save FILE`, check a backup with `quorate snapshot verify FILE`,\n"
    "and restore it with `quorate storage restore FILE CONFIG`"
)
_KAFKA_TOOL: Final = "Quorate manages only metadata: use Kafka's own tool"
_TASKS: Final = {
    "backup, restore, snapshot create, snapshot take, snapshot status, snapshot list": _BACKUP,
    "stop, shutdown, restart, kafka down": "for a graceful shutdown, send SIGTERM to the process;\n"
    "`quorate storage info CONFIG` shows the process id of a controller or broker",
    "decommission": "for a broker, run `quorate brokers drain --id ID`, stop it, then run "
    "`quorate brokers unregister --id ID`;\nfor a controller, run `quorate quorum remove-controller NODE_ID`",
    "health, cluster status": "use `quorate cluster health`",
    "alarm, leader, endpoint, controller list, quorum list, voter list": "use `quorate quorum status`",
    "broker drain, broker demote, broker unregister": "see `quorate brokers --help`",
    "broker status": "use `quorate brokers describe`",
    "partition list, partition describe": "use `quorate topics describe`",
    "partition add, partition create": "use `quorate topics alter --topic NAME --partitions COUNT`",
    "protect, unprotect": "use `quorate guardrails set protect.topic.NAME`,\n"
    "and lift the protection with `quorate guardrails remove protect.topic.NAME`",
    "member add, member promote, controller add": "use `quorate quorum add-controller NODE_ID`",
    "member remove, controller remove": "use `quorate quorum remove-controller NODE_ID`",
    "move-leader, transfer-leader": "use `quorate quorum move-leader NODE_ID`;\n"
    "for partition leaders, use `quorate partitions elect-leaders` or `quorate brokers demote`",
    "init, bootstrap": "if the cluster has run before, see docs/recovery.md; for a new one, "
    "use `quorate storage format CONFIG`, or `quorate dev` for a local cluster",
    "controller run, broker run, broker start, zookeeper run, serve, server": "use "
    "`quorate controller start CONFIG`, `quorate broker start CONFIG` or `quorate zookeeper start ZOO_CFG`",
    "kafka start": "for a local development cluster, use `quorate kafka up`;\n"
    "for any other, see docs/deploy.md#add-kafka-brokers",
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


def task_advice(ctx: Any, word: str, rest: Sequence[Token]) -> str | None:
    """Returns the advice, if there is any, for `word`, which is not a command of the context's group."""
    group = ctx.command_path.split()[1:]
    name = _singular(word)
    # A group supplies the noun. At the top level, the user has typed NOUN VERB or VERB NOUN.
    second = next((token for token in rest if token.name not in (*COMMON, *ETCDCTL_OPTIONS, "--json")), None)
    other = _singular(group[0] if group else second.argv[0].lstrip("-") if second else "")
    advice = {_singular(phrase): text for phrases, text in _TASKS.items() for phrase in phrases.split(", ")}
    return advice.get(f"{other} {name}") or advice.get(f"{name} {other}") or advice.get(name)


def stray_argument_error(
    path: tuple[str, ...], command: Any, tokens: Sequence[Token], subject: Any
) -> Unparsable:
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


def _singular(name: str) -> str:
    return name.lower().removesuffix("s")
