"""Validates a node's settings against each other: its role, bootstrap servers, metadata directory, listeners and
their security, authorizer, topic defaults and per-host connection limits.

It also derives omitted settings, such as `metadata.log.dir` and `advertised.listeners`, from the others.
"""

import os
import re
from collections.abc import Collection, Iterable, Mapping
from types import MappingProxyType
from typing import Final

import attrs

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.effective import NodeConfigs, topic_defaults
from quorate.metadata.configs.keys import (
    TOPIC_KEYS,
    is_sensitive,
)
from quorate.metadata.configs.releases import (
    KAFKA_3_9,
    KAFKA_4,
)
from quorate.metadata.configs.validation import validate_topic_configs
from quorate.metadata.errors import RequestRejected
from quorate.metadata.ids import Endpoint
from quorate.network import addresses
from quorate.network.addresses import SecurityProtocol
from quorate.network.security.settings import USED as SECURITY_KEYS
from quorate.network.security.settings import (
    ClientSettings,
    ListenerSettings,
    controller_client_settings,
    listener_settings,
    uses,
)
from quorate.network.security.values import SecurityValues
from quorate.server.access.authorizer import (
    USER,
    is_python_class,
)
from quorate.server.config import jaas_file, settings
from quorate.server.config.settings import Reader

_KEYS_OF_DIRECTORIES: Final = ("metadata.log.dir", "log.dirs", "log.dir")
_WILDCARD_SERVER: Final = re.compile(r"(?:^|[,/\s])((?:0\.0\.0\.0|\[?::\]?)?:[0-9]+)\s*(?:,|$)")


def process_roles(raw: settings.RawSettings) -> tuple[str, ...]:
    """The value of process.roles, for commands that work with both roles; empty if it is not set."""
    text = raw.texts.get("process.roles")
    roles = [] if text is None else text.cleaned.split(",")
    return tuple(sorted({role.strip() for role in roles if role.strip()}))


def with_rename_advice(raw: settings.RawSettings) -> settings.RawSettings:
    """Adds advice to rename the directory to each problem with a directory setting.

    The node may have run with a trailing comment as part of the path, and a new directory would lack its votes.
    """
    advice = "\n    If this node has run with the longer name, rename its directory, too."
    problems = [
        attrs.evolve(problem, why=problem.why + advice) if problem.key in _KEYS_OF_DIRECTORIES else problem
        for problem in raw.problems
    ]
    return attrs.evolve(raw, problems=tuple(problems))


def with_synonyms(raw: settings.RawSettings) -> settings.RawSettings:
    """Fills in node.id and broker.id from each other, metadata.log.dir from the first of log.dirs, and the bootstrap
    servers from the static voters.
    """
    texts = dict(raw.texts)
    for key, synonym in (("node.id", "broker.id"), ("broker.id", "node.id")):
        if synonym in texts:
            texts.setdefault(key, texts[synonym])
    voters = texts.get("controller.quorum.voters")
    if voters is not None and (
        servers := addresses.servers_of_voters(map(str.strip, voters.value.split(",")))
    ):
        given = texts.get("controller.quorum.bootstrap.servers")
        if given is None or not given.value.strip():
            texts["controller.quorum.bootstrap.servers"] = settings.Text(servers, voters.origin)
    directories = texts.get("log.dirs") or texts.get("log.dir")
    if directories is not None:
        first = settings.Text(directories.value.partition(",")[0].strip(), directories.origin)
        texts.setdefault("metadata.log.dir", first)
    return attrs.evolve(raw, texts=texts)


def check_role(reader: Reader, role: str) -> None:
    """Checks that process.roles is exactly `role`, and that broker.id agrees with node.id."""
    roles = process_roles(reader.raw)
    if not roles:
        reader.problem("process.roles", f"It is missing. Here it must be {role}.")
    elif set(roles) == {"broker", "controller"}:
        reader.problem(
            "process.roles",
            "A node is either a controller or a broker; both in one process is not supported. "
            "Write two files, with different node ids, and start two processes.",
            is_cause=True,
        )
    elif roles != (role,):
        is_valid_role = roles in (("broker",), ("controller",))
        hint = f" Start this node with `quorate {roles[0]} start`." if is_valid_role else ""
        reader.problem("process.roles", f"Here it must be {role}.{hint}", is_cause=True)
    broker_id, node_id = reader.raw.texts.get("broker.id"), reader.raw.texts.get("node.id")
    if broker_id and node_id and _number(broker_id.value) != _number(node_id.value):
        reader.problem(
            "broker.id", f"It must be the same as node.id, which is {node_id.value}; leave it out."
        )


def _number(text: str) -> str:
    return text.strip().removeprefix("+").lstrip("0")


def check_inherited(reader: Reader) -> None:
    """Checks that the defaults which topics inherit are valid, since every new topic would have to override them."""
    static = {key: text.value for key, text in reader.raw.texts.items() if key in reader.values}
    defaults = topic_defaults(NodeConfigs(static=static))
    for name, text in defaults.items():
        most_lenient = KAFKA_3_9 if name in KAFKA_3_9.topic_keys else KAFKA_4
        try:
            validate_topic_configs({name: text}, defaults=defaults, release=most_lenient)
        except RequestRejected as rejection:
            broker_key = next(synonym.name for synonym in TOPIC_KEYS[name].synonyms if synonym.name in static)
            reader.problem(
                broker_key, f"Topics inherit it, and it is not valid for a topic: {rejection.message}."
            )


def check_quorum(reader: Reader, role: str) -> None:
    """Rejects static voters for a broker, and checks that bootstrap servers are configured."""
    voters = reader.raw.texts.get("controller.quorum.voters")
    has_voters = voters is not None and bool(voters.value.strip())
    if voters is not None and has_voters and role != "controller":
        servers = addresses.servers_of_voters(part.strip() for part in voters.value.split(","))
        example = f" = {servers}" if servers else " as host:port,..."
        reader.problem(
            "controller.quorum.voters",
            "A lightweight broker cannot join a static quorum (kraft.version 0), and finds the voters of a dynamic "
            "one in the metadata log. Remove this key, and set "
            f"controller.quorum.bootstrap.servers{example}",
        )
    elif not has_voters and reader.values.get("controller.quorum.bootstrap.servers") == ():
        reader.problem(
            "controller.quorum.bootstrap.servers",
            f"{'It is empty' if reader.given('controller.quorum.bootstrap.servers') else 'It is missing'}. "
            "List host:port of the controllers; this node finds the quorum through any of them.",
        )
    _warn_of_wildcard_servers(reader)


def _warn_of_wildcard_servers(reader: Reader) -> None:
    key = "controller.quorum.bootstrap.servers"
    if reader.values.get(key) and (wildcard := _WILDCARD_SERVER.search(reader.raw.texts[key].value)):
        reader.warn(key, f"{wildcard[1]} is a wildcard address; it reaches only a controller on this machine")


def check_authorizer(reader: Reader) -> None:
    """Warns of authorization settings that have no effect."""
    for key in ("super.users", "allow.everyone.if.no.acl.found"):
        if reader.values.get("authorizer.class.name") == "" and reader.values.get(key):
            reader.warn(key, "it has no effect without authorizer.class.name: every client may do everything")
    key = "allow.everyone.if.no.acl.found"
    if is_python_class(reader.values.get("authorizer.class.name") or "") and reader.values.get(key):
        reader.warn(key, "it has no effect: a Python authorizer decides in place of the ACLs")
    for principal in sorted(reader.values.get("super.users") or ()):
        if not principal.startswith(f"{USER}:"):
            reader.warn(
                "super.users", f"all principals have the type {USER}, so no client matches {principal}"
            )


def check_directory(reader: Reader) -> None:
    if reader.values.get("metadata.log.dir") is None:
        reader.problem(
            "metadata.log.dir",
            "It is missing. Name the directory that holds this node's metadata log (or set log.dirs, whose "
            "first directory is used).",
        )
    directories = reader.raw.texts.get("log.dirs")
    if directories is not None and "," in directories.value:
        used = reader.raw.texts["metadata.log.dir"].value
        reader.warn("log.dirs", f"this node stores metadata only, so it uses only the directory {used}")


def check_listeners(reader: Reader, role: str, host_name: str | None) -> None:
    """Checks listeners, protocols and advertised addresses, unless one of these keys is invalid by itself."""
    names = reader.values.get("controller.listener.names")
    listeners = reader.values.get("listeners")
    protocols = reader.values.get("listener.security.protocol.map")
    if names is None or listeners is None or protocols is None:
        return
    listener_names = [listener.name for listener in listeners]
    if not reader.given("listener.security.protocol.map"):
        protocols = _default_protocols(protocols, names, listener_names)
        reader.values["listener.security.protocol.map"] = protocols
    if role == "controller":
        _check_controller_names(reader, listener_names, names)
    else:
        _check_broker_names(reader, listener_names, names)
    _check_protocols(reader, [*listener_names, *names], protocols)
    if "listeners" in reader.values:
        _check_advertised(reader, listeners, names, host_name)


def _default_protocols(
    protocols: Mapping[str, SecurityProtocol], controller_names: Iterable[str], listener_names: Iterable[str]
) -> Mapping[str, SecurityProtocol]:
    """Without a protocol map, and without TLS or SASL, controller listeners are PLAINTEXT (Kafka's rule)."""
    if any(
        protocols.get(name, 0) != SecurityProtocol.PLAINTEXT
        for name in (*controller_names, *listener_names)
        if name in protocols
    ):
        return protocols
    return MappingProxyType({**dict.fromkeys(controller_names, SecurityProtocol.PLAINTEXT), **protocols})


def _check_controller_names(reader: Reader, listener_names: list[str], names: tuple[str, ...]) -> None:
    unknown_names = [name for name in listener_names if name not in names]
    missing = [name for name in names if name not in listener_names]
    if not reader.given("listeners"):
        reader.problem("listeners", f"It is missing. Add listeners = {names[0]}://:9093, or another port.")
        return
    if unknown_names:
        reader.problem(
            "listeners",
            f"A controller has only the listeners named in controller.listener.names ({', '.join(names)}); "
            f"{', '.join(unknown_names)} is not among them.",
        )
    if missing:
        reader.problem(
            "controller.listener.names",
            f"A controller listens on all of them; {', '.join(missing)} is not in listeners.",
        )


def _check_broker_names(reader: Reader, listener_names: list[str], names: tuple[str, ...]) -> None:
    shared = [name for name in names if name in listener_names]
    if shared:
        reader.problem(
            "controller.listener.names",
            f"On a broker this key names the controllers' listeners, not its own; {', '.join(shared)} is "
            "in listeners too.",
        )
    if len(names) > 1:
        reader.warn("controller.listener.names", f"a broker uses only the first of them, {names[0]}")


def _check_protocols(reader: Reader, names: Iterable[str], protocols: Mapping[str, SecurityProtocol]) -> None:
    for name in dict.fromkeys(names):
        protocol = protocols.get(name)
        if protocol is None:
            reader.problem(
                "listener.security.protocol.map",
                f"It has no protocol for the listener {name}; add {name}:PLAINTEXT, "
                "or the protocol that the listener should use.",
            )


def security_settings(reader: Reader) -> tuple[Mapping[str, ListenerSettings], ClientSettings]:
    """The security settings of this node's listeners, and of its connections to the controllers."""
    texts = {key: text.value for key, text in reader.raw.texts.items()}
    security_values = SecurityValues(
        texts,
        lambda key, why: reader.problem(key, why, hide=is_sensitive(ResourceType.BROKER, key)),
        warn=reader.warn,
        jaas_file=jaas_file.read_entry,
        entries=reader.login_entries,
    )
    protocols = reader.values.get("listener.security.protocol.map") or {}
    listeners = [
        listener.name for listener in reader.values.get("listeners") or () if listener.name in protocols
    ]
    names = [name for name in (reader.values.get("controller.listener.names") or ())[:1] if name in protocols]
    by_listener = {name: listener_settings(security_values, name, protocols[name]) for name in listeners}
    client = ClientSettings()
    if names:
        client = controller_client_settings(security_values, names[0], protocols[names[0]])
    if protocols and "listeners" in reader.values:
        _warn_of_unused_security_keys(reader, {protocols[name] for name in (*listeners, *names)})
    jaas_file.check_flags(reader, os.environ)
    return by_listener, client


def _warn_of_unused_security_keys(reader: Reader, in_use: Collection[SecurityProtocol]) -> None:
    """Warns of TLS and SASL keys that no listener or connection uses: they suggest a protection that is missing."""
    for key in sorted(SECURITY_KEYS):
        if reader.given(key) and not any(uses(protocol, key) for protocol in in_use):
            why = f"no listener of this node uses {'TLS' if key.startswith('ssl.') else 'SASL'}"
            reader.warn_unused(key, f"it has no effect: {why}", f"ignored, because {why}")


def _check_advertised(
    reader: Reader, listeners: tuple[Endpoint, ...], controller_names: tuple[str, ...], host_name: str | None
) -> None:
    """Checks advertised.listeners, and derives from the listeners what it leaves out, by Kafka's rules."""
    key = "advertised.listeners"
    configured: tuple[Endpoint, ...] | None = reader.values.get(key)
    if configured is None and reader.given(key):
        return
    if configured == ():
        reader.problem(key, "It is empty. Leave it out to advertise every listener as it is.")
        return
    by_name = {listener.name: listener for listener in listeners}
    advertised = (
        by_name
        if configured is None
        else {listener.name: listener for listener in configured if listener.name in by_name}
    )
    unknown_names = [listener.name for listener in configured or () if listener.name not in by_name]
    is_controller = by_name.keys() <= set(controller_names)
    why = f"{', '.join(unknown_names)} is not in listeners ({', '.join(by_name)})"
    if not is_controller and not (advertised and set(unknown_names) <= set(controller_names)):
        reader.problem(key, f"{why}; only a listener can be advertised.")
        return
    if unknown_names:
        reader.warn(key, f"{why}, so it is not advertised")
    if is_controller:
        advertised = advertised | {
            name: listener for name, listener in by_name.items() if name not in advertised
        }
    endpoints = tuple(
        _advertised_endpoint(reader, listener, host_name, is_controller) for listener in advertised.values()
    )
    if key not in {problem.key for problem in reader.problems}:
        reader.values[key] = endpoints


def _advertised_endpoint(
    reader: Reader, listener: Endpoint, host_name: str | None, is_controller: bool
) -> Endpoint:
    """Returns the endpoint to advertise. The host name replaces an empty host, and on a controller any wildcard."""
    if not addresses.is_wildcard(listener.host):
        return listener
    if host_name is not None and (is_controller or listener.host == ""):
        return attrs.evolve(listener, host=host_name)
    missing = "The" if reader.given("advertised.listeners") else "It is missing, and the"
    reader.problem(
        "advertised.listeners",
        f"{missing} listener {listener.name} has no host that others could connect to. Add "
        f"advertised.listeners = {listener.name}://<name or address of this machine>:{listener.port or '<port>'}",
    )
    return listener


def parse_host_limits(text: str) -> tuple[tuple[str, int], ...]:
    """Parses `host:count,host:count`.

    Raises:
        ValueError: an entry has another form.
    """
    limits = []
    for entry in filter(str.strip, text.split(",")):
        host, _, count = (part.strip() for part in entry.rpartition(":"))
        if not host or not count.isdecimal():
            raise ValueError("Each entry must be host:count, such as 10.0.0.1:100")
        limits.append((host, int(count)))
    return tuple(limits)


def check_host_limits(reader: Reader) -> None:
    key = "max.connections.per.ip"
    if reader.values.get(key) == 0 and not reader.values.get(f"{key}.overrides"):
        reader.problem(key, f"Nobody could connect. Raise it, or list the allowed hosts in {key}.overrides.")
