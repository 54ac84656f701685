"""Creates or reloads the directory of a local cluster, as for `quorate dev`: reserves ports, writes each node's
configuration, and formats its storage.

    cluster.json            cluster id; written last, so its presence means that every node has been formatted
    controller-1.toml       an ordinary configuration; all but id, port and directory may be changed
    controller-1/           that node's metadata directory
    controller-1.log        that node's log
    client.properties       for --command-config, if the nodes require authentication
    security/               certificates, passwords and client files of `quorate dev --secure`

Ports are chosen once and stay in the configurations. A controller is formatted once, before any node has run: a voter
that is wiped and formatted with its old directory id could vote twice (KIP-853). So an incomplete layout is removed and
created again, and a complete one is never changed.
"""

import json
import pathlib
import random
import shutil
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Literal

import attrs

from quorate.admin.text.config_text import properties_text, toml_text
from quorate.admin.text.wording import plural
from quorate.broker.config import BrokerConfig
from quorate.cluster.client_settings import load_client_settings
from quorate.controller.config import ControllerConfig
from quorate.local import security_files
from quorate.local.security_files import SecurityFiles, write_private
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import NodeId, random_uuid, uuid_to_text
from quorate.metadata.path_checks import exists, is_dir
from quorate.metadata.records import AnyDataRecord
from quorate.metadata.records.features import default_features, format_records
from quorate.network.connection import ClientSecurity
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.initial_voters import InitialVoter
from quorate.raft.log.layout import occupants
from quorate.server.config.files import read

Role = Literal["controller", "broker"]

DEFAULT_CONTROLLERS: Final = 3
DEFAULT_BROKERS: Final = 2
FIRST_BROKER_ID: Final = 101
"""The id of the first broker. It is far above the controller ids, so that an id shows the node's role."""
_SUMMARY_FILE: Final = "cluster.json"
_CLIENT_FILE: Final = "client.properties"
_UNFINISHED_FILE: Final = "cluster.json.unfinished"
_CONTROLLER_LISTENER: Final = "CONTROLLER"
_BROKER_LISTENER: Final = "PLAINTEXT"
_BROKER_GRACE_MS: Final = 5_000
"""Timeout of a broker's controlled shutdown when all controllers have stopped."""
_PER_NODE_KEYS: Final = frozenset({"node.id", "listeners", "metadata.log.dir"})
"""Keys that differ between nodes."""


@attrs.frozen(kw_only=True)
class NodeFiles:
    """One node: its id, address and files."""

    role: Role
    id: NodeId
    port: int
    config: pathlib.Path
    data: pathlib.Path
    log: pathlib.Path

    @property
    def name(self) -> str:
        return f"{self.role}-{self.id}"

    @property
    def address(self) -> str:
        return f"{LOOPBACK}:{self.port}"


@attrs.frozen(kw_only=True)
class ClusterFiles:
    """The files and addresses of a formatted local cluster."""

    directory: pathlib.Path
    cluster_id: str
    controllers: tuple[NodeFiles, ...]
    brokers: tuple[NodeFiles, ...]

    @property
    def nodes(self) -> tuple[NodeFiles, ...]:
        return self.controllers + self.brokers

    @property
    def bootstrap(self) -> str:
        """The bootstrap servers for clients: the brokers, or the controllers if there are no brokers."""
        return ",".join(node.address for node in self.brokers or self.controllers)

    @property
    def bootstrap_controllers(self) -> str:
        return ",".join(node.address for node in self.controllers)

    @property
    def security(self) -> SecurityFiles | None:
        """The certificates and passwords, or None if the cluster was not created with `ClusterSpec.secure`."""
        files = SecurityFiles(self.directory / security_files.FOLDER)
        return files if exists(files.passwords) else None

    @property
    def client_config(self) -> pathlib.Path | None:
        """The file with the administrator's client settings, or None if the nodes require no authentication."""
        if self.security is not None:
            return self.security.command_config(security_files.ADMIN)
        path = self.directory / _CLIENT_FILE
        return path if exists(path) else None

    def client_security(self) -> ClientSecurity:
        """The administrator's credentials, for every node.

        Raises:
            InvalidSettings, TlsConfigError: the file's settings cannot be used.
        """
        return load_client_settings(self.client_config).client_security()


@attrs.frozen(kw_only=True)
class ClusterSpec:
    """The requested size and settings of a local cluster. A count of None means the existing count, or the default."""

    controllers: int | None = None
    brokers: int | None = None
    controller_settings: Mapping[str, str] = attrs.field(factory=dict)
    broker_settings: Mapping[str, str] = attrs.field(factory=dict)
    client_settings: Mapping[str, str] = attrs.field(factory=dict)
    """The administrator's client settings, if the nodes require authentication."""
    secure: bool = False
    """TLS, SASL and ACLs, with generated certificates and users. An existing secure cluster stays secure."""
    metadata_version: int | None = None
    """The metadata version of a new cluster, which also selects its features. None leaves it to the controllers."""
    cluster_id: str | None = None
    """The id of a new cluster, or None to generate one."""
    first_controller_id: int = 1
    """The first of the consecutive controller ids of a new cluster."""


def lay_out(
    directory: pathlib.Path, ports: HeldPorts, rng: random.Random, spec: ClusterSpec | None = None
) -> ClusterFiles:
    """Loads the cluster in a directory, or creates one there, and reserves the nodes' ports.

    Raises:
        Refused: the directory is used for something else, has another number of controllers, or a port is in use.
    """
    spec = spec or ClusterSpec()
    directory = directory.absolute()
    _make_directory(directory)
    if exists(directory / _SUMMARY_FILE):
        files = _read_cluster(directory)
        _check_controllers(files, spec)
        _check_security(files, spec)
        for node in files.nodes:
            ports.hold(node.port, node.name)
        files = _with_brokers(files, ports, rng, spec)
    else:
        _remove_unfinished(directory)
        files = _create(directory, ports, rng, spec)
    if files.security is not None:
        files.security.write_client_files(files.bootstrap)
    return files


def _make_directory(directory: pathlib.Path) -> None:
    try:
        directory.mkdir(parents=True, exist_ok=True)
    except FileExistsError as error:
        raise Refused(
            "The cluster's directory cannot be created.",
            where=str(directory),
            why="the path is a file",
            remedy="name a directory with --dir",
        ) from error


# --- an existing cluster


def _read_cluster(directory: pathlib.Path) -> ClusterFiles:
    summary = directory / _SUMMARY_FILE
    try:
        cluster_id = json.loads(summary.read_text())["cluster_id"]
    except (ValueError, KeyError, TypeError) as error:
        raise Refused(
            "The cluster in this directory cannot be read.",
            where=str(summary),
            why=f"the file does not have the format that `quorate dev` writes: {error}",
            remedy="restore the file, or use another --dir",
        ) from error
    controllers = [_read_node(config, "controller") for config in directory.glob("controller-*.toml")]
    brokers = [_read_node(config, "broker") for config in directory.glob("broker-*.toml")]
    return ClusterFiles(
        directory=directory,
        cluster_id=cluster_id,
        controllers=_by_id(controllers),
        brokers=_by_id(brokers),
    )


def _read_node(config: pathlib.Path, role: Role) -> NodeFiles:
    """Reads a node's id, port and directory from its current configuration, as the node itself does."""
    kind = ControllerConfig if role == "controller" else BrokerConfig
    loaded, _ = kind.load(config, {})
    return NodeFiles(
        role=role,
        id=loaded.node_id,
        port=loaded.listeners[0].port,
        config=config,
        data=loaded.metadata_log_dir,
        log=config.with_suffix(".log"),
    )


def _by_id(nodes: Iterable[NodeFiles]) -> tuple[NodeFiles, ...]:
    return tuple(sorted(nodes, key=lambda node: node.id))


def _check_controllers(files: ClusterFiles, spec: ClusterSpec) -> None:
    """Rejects a different number of controllers for an existing cluster, because its voters are stored in the log."""
    existing = len(files.controllers)
    if spec.controllers not in (None, existing):
        raise Refused(
            f"This cluster has {plural(existing, 'controller')}, not {spec.controllers}.",
            where=str(files.directory),
            why="its voters were set when it was created, and are in its metadata log",
            remedy=f"omit --controllers, give --controllers {existing}, or use another --dir",
        )


def _check_security(files: ClusterFiles, spec: ClusterSpec) -> None:
    if spec.secure and files.security is None:
        raise Refused(
            "This cluster was created without --secure.",
            where=str(files.directory),
            why="its listeners and users were set when it was created",
            remedy="omit --secure, or use another --dir",
        )


def _with_brokers(
    files: ClusterFiles, ports: HeldPorts, rng: random.Random, spec: ClusterSpec
) -> ClusterFiles:
    """Adds missing brokers; surplus ones are not started."""
    brokers = list(files.brokers)
    if spec.brokers is None:
        return files
    while len(brokers) < spec.brokers:
        id = NodeId(max((node.id for node in brokers), default=FIRST_BROKER_ID - 1) + 1)
        added = _plan_node(files.directory, "broker", id, ports, rng)
        _write_config(added, files, {**_shared_settings(files.brokers), **spec.broker_settings})
        _format(added, files.cluster_id, (), rng)
        brokers.append(added)
    return attrs.evolve(files, brokers=tuple(brokers[: spec.brokers]))


def with_spare_controller(
    files: ClusterFiles, ports: HeldPorts, rng: random.Random
) -> tuple[ClusterFiles, NodeFiles]:
    """Configures and formats one more controller, which is an observer until `quorate quorum add-controller`."""
    spare = _plan_node(files.directory, "controller", NodeId(files.controllers[-1].id + 1), ports, rng)
    _write_config(spare, files, _shared_settings(files.controllers))
    format_spare(spare, files.cluster_id, rng)
    return attrs.evolve(files, controllers=(*files.controllers, spare)), spare


def _shared_settings(nodes: tuple[NodeFiles, ...]) -> dict[str, str]:
    """The settings that a new node copies from the last one: all but those that differ between nodes."""
    if not nodes:
        return {}
    texts = read(nodes[-1].config).texts
    return {key: text.value for key, text in texts.items() if key not in _PER_NODE_KEYS}


def format_spare(node: NodeFiles, cluster_id: str, rng: random.Random) -> None:
    """Formats a controller's directory without voters and with a new directory id."""
    format_directory(
        FormatPlan(
            directory=node.data,
            cluster_id=cluster_id,
            node_id=node.id,
            listener=_CONTROLLER_LISTENER,
            is_controller=True,
            quorum=Quorum.NONE,
            first_records=format_records(),
        ),
        rng,
    )


# --- a new cluster


def _remove_unfinished(directory: pathlib.Path) -> None:
    """Removes the files of an incomplete layout, and nothing else: no node has ever run on them."""
    unfinished = directory / _UNFINISHED_FILE
    if exists(unfinished):
        for pattern in ("controller-*", "broker-*", security_files.FOLDER, _CLIENT_FILE):
            for leftover in directory.glob(pattern):
                if is_dir(leftover):
                    shutil.rmtree(leftover)
                else:
                    leftover.unlink()
        unfinished.unlink()
    entries = sorted(occupants(path.name for path in directory.iterdir()))
    if entries:
        raise Refused(
            "This directory is used for something else.",
            where=str(directory),
            why=f"it holds {entries[0]}{' and more' if len(entries) > 1 else ''}, and no {_SUMMARY_FILE}",
            remedy="name an empty or new directory with --dir",
        )


def _create(directory: pathlib.Path, ports: HeldPorts, rng: random.Random, spec: ClusterSpec) -> ClusterFiles:
    (directory / _UNFINISHED_FILE).touch()
    controllers = DEFAULT_CONTROLLERS if spec.controllers is None else spec.controllers
    brokers = DEFAULT_BROKERS if spec.brokers is None else spec.brokers
    files = ClusterFiles(
        directory=directory,
        cluster_id=spec.cluster_id or uuid_to_text(random_uuid(rng)),
        controllers=tuple(
            _plan_node(directory, "controller", NodeId(spec.first_controller_id + index), ports, rng)
            for index in range(controllers)
        ),
        brokers=tuple(
            _plan_node(directory, "broker", NodeId(FIRST_BROKER_ID + index), ports, rng)
            for index in range(brokers)
        ),
    )
    voters = tuple(
        InitialVoter(id=node.id, host=LOOPBACK, port=node.port, directory_id=random_uuid(rng))
        for node in files.controllers
    )
    users = SecurityFiles(directory / security_files.FOLDER).create() if spec.secure else []
    for node in files.nodes:
        extra = spec.controller_settings if node.role == "controller" else spec.broker_settings
        _write_config(node, files, extra)
    level = spec.metadata_version or _configured_level(files.controllers[0])
    first_records = (*format_records(level, default_features(level)), *users)
    for node in files.nodes:
        _format(node, files.cluster_id, voters, rng, first_records)
    if spec.client_settings:
        write_private(directory / _CLIENT_FILE, properties_text(spec.client_settings))
    summary = json.dumps({"cluster_id": files.cluster_id}) + "\n"
    (directory / _UNFINISHED_FILE).write_text(summary)
    (directory / _UNFINISHED_FILE).rename(directory / _SUMMARY_FILE)
    return files


def _configured_level(controller: NodeFiles) -> int:
    config, _ = ControllerConfig.load(controller.config, {})
    return config.first_metadata_version


def _plan_node(
    directory: pathlib.Path, role: Role, id: NodeId, ports: HeldPorts, rng: random.Random
) -> NodeFiles:
    return node_files(directory, f"{role}-{id}", id, ports.reserve(rng), role)


def node_files(
    directory: pathlib.Path, name: str, node_id: NodeId, port: int, role: Role = "broker"
) -> NodeFiles:
    """Returns the paths and port of a node whose files are named after `name`."""
    return NodeFiles(
        role=role,
        id=node_id,
        port=port,
        config=directory / f"{name}.toml",
        data=directory / name,
        log=directory / f"{name}.log",
    )


def _write_config(node: NodeFiles, files: ClusterFiles, extra: Mapping[str, str]) -> None:
    security = files.security
    for_clients = _BROKER_LISTENER if security is None else security_files.PROTOCOL
    listener = _CONTROLLER_LISTENER if node.role == "controller" else for_clients
    values = {
        "node.id": str(node.id),
        "process.roles": node.role,
        "listeners": f"{listener}://{node.address}",
        "controller.listener.names": _CONTROLLER_LISTENER,
        "controller.quorum.bootstrap.servers": files.bootstrap_controllers,
        "metadata.log.dir": str(node.data),
    }
    if node.role == "broker":
        values["quorate.controlled.shutdown.grace.ms"] = str(_BROKER_GRACE_MS)
    if security is not None:
        values |= security.node_settings()
        node.config.touch(mode=0o600)
    values |= extra
    comments = [
        f"{node.name} of the cluster in this directory, written by `quorate dev`.",
        "To change settings, edit this file and restart the node. Keep id, port and directory.",
    ]
    node.config.write_text(toml_text(values, comments), encoding="utf-8")


def _format(
    node: NodeFiles,
    cluster_id: str,
    voters: tuple[InitialVoter, ...],
    rng: random.Random,
    first_records: Sequence[AnyDataRecord] = (),
) -> None:
    """`quorate storage format`, with the initial voters for controllers and without voters for brokers."""
    is_controller = node.role == "controller"
    plan = FormatPlan(
        directory=node.data,
        cluster_id=cluster_id,
        node_id=node.id,
        listener=_CONTROLLER_LISTENER,
        is_controller=is_controller,
        quorum=Quorum.INITIAL_CONTROLLERS if is_controller else Quorum.NONE,
        initial=voters,
        first_records=first_records,
    )
    format_directory(plan, rng)
