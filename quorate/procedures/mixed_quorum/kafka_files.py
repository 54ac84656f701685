"""Reads an Apache Kafka controller's configuration, and derives a Quorate controller's configuration from it.

If Kafka has a JAAS file, a `sasl.jaas.config` that Kafka ignores is never used in its place.
"""

import contextlib
import os
import pathlib
import socket
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from quorate.admin.client.saved_settings import KEY_FORM, Examined, Saved, for_saving
from quorate.admin.text.config_text import properties_text, toml_text
from quorate.admin.text.wording import printable
from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.compared_settings import (
    ACCEPTED,
    AUTO_JOIN,
    CLIENT_AUTH,
    OWN_LIMITS,
    ComparedSettings,
    Texts,
)
from quorate.controller.mixed.findings import broker_id
from quorate.disks.metadata_logs import kraft_log
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.configs.java_values import listener_name, split_list, split_listener
from quorate.metadata.ids import Endpoint
from quorate.metadata.ownership import Owner
from quorate.network.addresses import (
    Address,
    canonical_voters,
    is_wildcard,
    parse_server,
    servers_of_voters,
)
from quorate.network.security.jaas import FILE_KEY
from quorate.network.security.settings import listener_prefix
from quorate.procedures.mixed_quorum.jmx_agent import monitoring_settings
from quorate.procedures.mixed_quorum.new_directory import choose_directory
from quorate.raft.log.layout import QUORUM_STATE
from quorate.server.config import providers
from quorate.server.config.files import read, read_as_kafka
from quorate.server.config.jaas_file import jaas_path
from quorate.server.config.settings import InvalidSettings, RawSettings, Text
from quorate.server.config.unused_keys import REMOVED_KEYS

_PEM_END: Final = "-----END"
_NAMES: Final = "controller.listener.names"
_PROTOCOLS: Final = "listener.security.protocol.map"
_VOTERS: Final = "controller.quorum.voters"
_SERVERS: Final = "controller.quorum.bootstrap.servers"
_DIRECTORY: Final = "metadata.log.dir"
_DEFAULT_DIRECTORY: Final = "/tmp/kafka-logs"
_OWNER_ONLY: Final = 0o600
_REPLACED_BECAUSE: Final = {
    "broker.id": "node.id has the id",
    "log.dir": "metadata.log.dir names the only directory",
    "log.dirs": "metadata.log.dir names the only directory",
    _VOTERS: f"this controller uses {_SERVERS}. Copy the key only to take over a static voter",
    AUTO_JOIN: "the controller would become a voter without the check",
}


@attrs.frozen(kw_only=True)
class KafkaFile:
    """The configuration of a Kafka controller."""

    path: pathlib.Path
    node_id: int
    written: Mapping[str, str] = attrs.field(repr=False)
    """The values as they stand in the file, with the placeholders of config providers."""
    texts: Texts = attrs.field(repr=False)
    """The values that Kafka uses. None: a config provider has the value, and cannot be asked here."""
    lines: Mapping[str, int] = attrs.field(factory=dict, repr=False)

    def origin(self, key: str) -> str:
        return f"{self.path}:{self.lines[key]}" if key in self.lines else str(self.path)

    def listed(self, key: str) -> list[str]:
        """Returns the entries of a comma-separated setting.

        Raises:
            Refused: its value is not available.
        """
        text = self.texts.get(key, "")
        if text is None:
            raise Refused(
                f"The value of {key} is not available.",
                where=str(self.path),
                why="it has a ${…} that no config provider replaces here",
                remedy="run the command with the files and the environment of that controller, or write the value out",
            )
        return split_list(text)

    @property
    def log_directories(self) -> list[str]:
        return self.listed("log.dirs") or self.listed("log.dir") or [_DEFAULT_DIRECTORY]

    @property
    def metadata_directory(self) -> pathlib.Path:
        directories = self.listed(_DIRECTORY) or self.log_directories
        return pathlib.Path(os.path.realpath(directories[0]))

    def has_static_log(self) -> bool:
        """Tells whether the controller's directory is readable here, and its quorum-state lists static voters."""
        with contextlib.suppress(Refused, OSError):
            return len(kraft_log.read_election(self.metadata_directory / kraft_log.PARTITION)[1]) > 0
        return False

    def owner(self) -> Owner | None:
        """Returns the user who runs the controller, if its quorum-state is on this machine."""
        with contextlib.suppress(Refused, OSError):
            return Owner.of(self.metadata_directory / kraft_log.PARTITION / QUORUM_STATE)
        return None

    def is_inside_log_dirs(self, directory: pathlib.Path) -> bool:
        """Tells whether this resolved path is known to be in a log directory of the node's broker."""
        is_known = all(self.texts.get(key, "") is not None for key in ("log.dirs", "log.dir"))
        if "broker" not in self.listed("process.roles") or not is_known:
            return False
        return any(directory.is_relative_to(os.path.realpath(log_dir)) for log_dir in self.log_directories)


@attrs.frozen(kw_only=True)
class ControllerLocation:
    """The id, addresses and directory in which the new controller differs from the Kafka one. A replacement needs
    none.
    """

    node_id: int | None = None
    addresses: Sequence[Address] = ()
    """One for each controller listener, in their order."""
    directory: pathlib.Path | None = None
    logged: Sequence[Endpoint] = ()
    """The endpoints that the quorum has for the voter that it replaces."""
    is_static: bool = True
    """Whether the file is for a static quorum. A new directory cannot join a dynamic one with static voters."""


@attrs.frozen(kw_only=True)
class WrittenFile:
    """The keys that were changed or dropped when a Kafka configuration was converted. `changed` has no secrets."""

    source: pathlib.Path
    changed: Mapping[str, str]
    dropped: Mapping[str, str]
    """The reason why each dropped key was left out."""
    directory: pathlib.Path
    lacks_host: bool
    """Whether a listener has no advertised host, so that the controller would use its machine's name."""
    monitoring_warnings: Sequence[str]
    lines: Mapping[str, int]
    """The line of each dropped key in the source."""
    warnings: Sequence[str]
    problems: Sequence[str]
    """Why the controller would not start on this machine."""
    broker_file: pathlib.Path | None = None
    """The file with which a node in combined mode continues as a plain broker."""

    def document(self) -> dict[str, Any]:
        return {
            "from": str(self.source),
            "broker_file": None if self.broker_file is None else str(self.broker_file),
            "changed": [{"key": key, "value": value} for key, value in self.changed.items()],
            "dropped": [
                {"key": key, "line": self.lines[key], "why": why} for key, why in self.dropped.items()
            ],
        }


def read_kafka_file(path: pathlib.Path) -> KafkaFile:
    """Reads a Kafka controller's configuration file as Kafka does.

    Raises:
        InvalidSettings: it cannot be read.
        Refused: it is not the file of a controller, or has a broken PEM block.
    """
    raw = RawSettings(file=str(path), texts=read_as_kafka(path))
    if _PEM_END in raw.texts:
        # Each line of that block has become the name of a key, and the names of dropped keys are printed.
        raise Refused(
            "A PEM block in this file is not one value.",
            where=str(path),
            why="its lines do not end with a backslash, so Kafka too reads only the first one as the value",
            remedy="end each line of the block, except the last, with a space and a backslash",
        )
    file = KafkaFile(
        path=path,
        node_id=-1,
        written={key: text.value for key, text in raw.texts.items()},
        texts={
            key: providers.available_value(raw, key, text.value, os.environ)
            for key, text in raw.texts.items()
        },
        lines={key: int(text.origin.rpartition(":")[2]) for key, text in raw.texts.items()},
    )
    ids = file.listed("node.id") or file.listed("broker.id")
    if "controller" not in file.listed("process.roles"):
        why = f"its process.roles is {file.written.get('process.roles', '')!a}, and must include controller"
    elif len(ids) != 1 or not ids[0].removeprefix("+").isdecimal():
        why = "its node.id is missing, or is not a number"
    elif not file.listed(_NAMES):
        why = f"it has no {_NAMES}"
    else:
        return attrs.evolve(file, node_id=int(ids[0]))
    raise Refused(
        "This is not the configuration of a Kafka controller.",
        where=str(path),
        why=why,
        remedy="name the .properties file with which that controller starts. If it gets keys from --override or from "
        "its container's environment, add them to a copy",
    )


def write_from(
    kafka: KafkaFile, path: pathlib.Path, location: ControllerLocation, accepted: Sequence[str] = ()
) -> WrittenFile:
    """Writes a Quorate controller configuration that is equivalent to the Kafka controller's. Only its owner can
    read it.

    A key that asks for a protection which Quorate cannot give, such as a Java authorizer, is kept. The controller then
    refuses to start, and does not run without that protection.

    Raises:
        Refused: the file exists.
        WrongUsage: `location` does not fit.
    """
    overrides = _identity_settings(kafka, path, location)
    overrides |= _equivalent_keys(kafka)
    replaces_node = location.node_id in (None, kafka.node_id)
    monitoring, monitoring_warnings = _monitoring(kafka.written, kafka, location)
    overrides |= monitoring
    if accepted:
        overrides[ACCEPTED] = ",".join(accepted)
    dropped = {key: why for key, why in _REPLACED_BECAUSE.items() if key in kafka.written}
    if replaces_node and location.is_static:
        dropped.pop(_VOTERS, None)
    if "advertised.listeners" in kafka.written and "advertised.listeners" not in overrides:
        dropped["advertised.listeners"] = "listeners has the controller's address"
    values = overrides | {
        key: text for key, text in kafka.written.items() if key not in overrides and key not in dropped
    }
    texts = {key: Text(value, kafka.origin(key)) for key, value in values.items()}
    saved = for_saving(RawSettings(file=str(kafka.path), texts=texts), _examine, is_node=True)
    overrides |= saved.added
    dropped |= saved.dropped
    dropped |= {
        key: f"{own_key} has its value" for key, own_key in OWN_LIMITS.items() if own_key in overrides
    }
    retained_values = {key: text.value for key, text in saved.raw.texts.items() if key not in dropped}
    as_text = toml_text if path.suffix.lower() == ".toml" else properties_text
    comment = (
        f"Written by `quorate quorum check-controller` from {str(kafka.path)!a}. It may contain passwords."
    )
    _create(path, as_text(retained_values, [comment]))
    changed = {key: value for key, value in overrides.items() if value != kafka.written.get(key, "").strip()}
    names = {key: _shown_key(key, line) for key, line in sorted(kafka.lines.items()) if key in dropped}
    return WrittenFile(
        source=kafka.path,
        changed=changed,
        dropped={name: dropped[key] for key, name in names.items()},
        lines={name: kafka.lines[key] for key, name in names.items()},
        warnings=saved.warnings,
        problems=_problems(saved),
        directory=pathlib.Path(overrides[_DIRECTORY]),
        monitoring_warnings=monitoring_warnings,
        lacks_host=not location.addresses and any(map(_lacks_host, _advertised(kafka, location))),
    )


def check_kept_file(kafka: KafkaFile, path: pathlib.Path, location: ControllerLocation) -> None:
    """Checks that an existing file has the settings that `write_from` would now take from Kafka's JVM flags.

    A file that was written without those flags passes every other check in this shell. The controller's service lacks
    the flags, and would fail only after the Kafka controller has stopped.

    Raises:
        Refused: the file lacks such a setting.
    """
    raw = read(path)
    values = {key: text.value for key, text in raw.texts.items()}
    settings, _ = _monitoring(values, kafka, location)
    jaas_file = jaas_path(None, os.environ)
    if jaas_file and any(entry.section for entry in _examine(raw).reader.login_entries.values()):
        settings[FILE_KEY] = os.path.abspath(jaas_file)
    if missing := [f"{key}={value}" for key, value in settings.items() if key not in values]:
        raise Refused(
            "The controller's file lacks settings that KAFKA_OPTS has.",
            where=str(path),
            why="it exists already, and --write-from never changes a file",
            remedy=printable(f"delete it, or add {' and '.join(missing)} to it. Then repeat this command"),
        )


def _monitoring(
    configured: Mapping[str, str], kafka: KafkaFile, location: ControllerLocation
) -> tuple[dict[str, str], list[str]]:
    replaces_node = location.node_id in (None, kafka.node_id)
    return monitoring_settings(
        os.environ, configured, replaces_node=replaces_node, moves=bool(location.addresses)
    )


def _identity_settings(kafka: KafkaFile, path: pathlib.Path, location: ControllerLocation) -> dict[str, str]:
    """Returns the settings for the new controller's id, addresses and directory. A broker's listeners are left out."""
    names = [name.upper() for name in kafka.listed(_NAMES)]
    _check_location(kafka, location, names)
    node_id = kafka.node_id if location.node_id is None else location.node_id
    if location.addresses:
        names = names[: len(location.addresses)]
        listeners = [f"{name}://{address}" for name, address in zip(names, location.addresses, strict=True)]
        advertised = []
    else:
        listeners = _listener_entries(kafka, "listeners", names)
        advertised = _advertised(kafka, location)
        if advertised == listeners and "advertised.listeners" not in kafka.written:
            advertised = []
    values = {
        "process.roles": "controller",
        "node.id": str(node_id),
        "listeners": ",".join(listeners),
        "advertised.listeners": ",".join(advertised),
        _NAMES: ",".join(names),
        _PROTOCOLS: ",".join(_listener_entries(kafka, _PROTOCOLS, names)),
        _SERVERS: ",".join(kafka.listed(_SERVERS)) or servers_of_voters(kafka.listed(_VOTERS)) or "",
        _DIRECTORY: str(location.directory.absolute())
        if location.directory
        else _new_directory(kafka, path, node_id),
    }
    return {key: value for key, value in values.items() if value}


def _check_location(kafka: KafkaFile, location: ControllerLocation, names: Sequence[str]) -> None:
    has_new_id = location.node_id not in (None, kafka.node_id)
    if "broker" in kafka.listed("process.roles") and not has_new_id:
        finding = broker_id(kafka.node_id)
        raise WrongUsage(
            f"Node {kafka.node_id} is a broker too.",
            where=str(kafka.path),
            why=finding.why,
            remedy=finding.remedy,
        )
    if has_new_id and not location.addresses:
        raise WrongUsage(
            "A controller with a new id needs an address of its own.", remedy="add --address HOST:PORT"
        )
    if len(location.addresses) > len(names):
        raise WrongUsage(
            "There are more addresses than controller listeners.",
            remedy=f"give one --address for each of {printable(', '.join(names))}",
        )


def _listener_entries(kafka: KafkaFile, key: str, names: Sequence[str]) -> list[str]:
    """Returns the entries of a list setting that belong to these listeners."""
    return [member for member in kafka.listed(key) if listener_name(member) in names]


def _advertised(kafka: KafkaFile, location: ControllerLocation) -> list[str]:
    """Returns what each controller listener advertises. The voter's known address fills in a host that is left open.

    Kafka would use its machine's canonical name there, and Quorate the short one, which other hosts may not resolve.
    """
    names = [name.upper() for name in kafka.listed(_NAMES)]
    voter_endpoints = location.logged or _static_endpoints(kafka, names[0])
    advertised = []
    for name in names:
        configured = _listener_entries(kafka, "advertised.listeners", [name])
        for member in configured or _listener_entries(kafka, "listeners", [name]):
            if voter_endpoints and _lacks_host(member):
                on_same_host = Endpoint(name, voter_endpoints[0].host, int(member.rpartition(":")[2]))
                advertised.append(
                    str(
                        next(
                            (endpoint for endpoint in voter_endpoints if endpoint.name == name), on_same_host
                        )
                    )
                )
            else:
                advertised.append(member)
    return advertised


def _lacks_host(listener: str) -> bool:
    _, host, port = split_listener(listener) or ("", "", "")
    return port.isdecimal() and is_wildcard(host)


def _static_endpoints(kafka: KafkaFile, listener: str) -> list[Endpoint]:
    """Returns the node's own entry in controller.quorum.voters, if it has one."""
    for voter in canonical_voters(split_list(kafka.texts.get(_VOTERS))):
        voter_id, _, text = voter.partition("@")
        if voter_id == str(kafka.node_id):
            with contextlib.suppress(ValueError):
                address = parse_server(text)
                return [Endpoint(listener, address.host, address.port)]
    return []


def _new_directory(kafka: KafkaFile, path: pathlib.Path, node_id: int) -> str:
    kafka_dir = kafka.metadata_directory
    return str(choose_directory(kafka_dir, path, node_id, has_partitions=kafka.is_inside_log_dirs(kafka_dir)))


def _equivalent_keys(kafka: KafkaFile) -> dict[str, str]:
    """Returns the extra settings that make Quorate behave like Kafka where the two interpret a key differently."""
    original = ComparedSettings.of(kafka.node_id, kafka.texts)
    copied = ComparedSettings.of(kafka.node_id, kafka.texts, is_kafka=False)
    keys = {own: original.values[key] for key, own in OWN_LIMITS.items() if not original.has_default(key)}
    for name, listener in original.listeners.items():
        client_auth = listener.values.get(CLIENT_AUTH)
        if client_auth != copied.listeners[name].values.get(CLIENT_AUTH):
            keys[listener_prefix(name) + CLIENT_AUTH] = client_auth
    return {key: value for key, value in keys.items() if value}


def _examine(raw: RawSettings) -> Examined:
    reader, fields = ControllerConfig.examine(raw, socket.gethostname())
    listeners = fields["listener_security"]
    tls = {
        listener_prefix(name): listeners[name].tls
        for name in reader.values.get(_NAMES, ())
        if name in listeners
    }
    return Examined(reader, reader.values.get(_SERVERS) or (), fields["controller_security"].sasl, tls)


def _shown_key(key: str, line: int) -> str:
    return key if KEY_FORM.fullmatch(key) or key in REMOVED_KEYS else f"[hidden {line}]"


def _problems(saved: Saved) -> list[str]:
    """Describes the problems without their values, because a misspelt key may have a password."""
    problems = saved.problems
    try:
        providers.resolved(saved.raw, os.environ)
    except InvalidSettings as error:
        problems = error.problems
    return [f"{problem.origin}: {problem.key}: {problem.why}" for problem in problems]


def _create(path: pathlib.Path, content: str) -> None:
    try:
        create_private_file(path, content.encode())
    except FileExistsError:
        raise Refused(
            "The controller's file exists already.",
            where=str(path),
            why="--write-from never overwrites a file",
            remedy="name a new file for the Quorate controller",
        ) from None


def create_private_file(path: pathlib.Path, content: bytes) -> None:
    """Creates a file that only its owner can read. Raises FileExistsError if the name is taken."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, _OWNER_ONLY), "wb") as file:
        file.write(content)
