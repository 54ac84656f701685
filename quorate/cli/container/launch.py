"""Prepares a container's start: chooses between a controller and a ZooKeeper server, configures it from environment
variables, writes myid, and refuses unsafe setups (shell).

If a command names one of the two standard configuration files and that file is not mounted, the environment variables
take its place. No file is generated, so the root file system may be read-only, passwords stay off the disk, and an
error names the variable that caused it.

A controller that continues a Kafka voter keeps its log in the subdirectory quorate-ID of Kafka's data directory, and
never formats or bootstraps there.
"""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from quorate.cli.container import zookeeper_variables as zookeeper
from quorate.cli.container.earlier_data import (
    CONTROLLER_DIRECTORY,
    MEMBER_DIRECTORY,
    default_kafka_directory,
    enable_search,
    has_kafka_data,
    is_static_voter,
    is_taken_over,
)
from quorate.cli.container.kafka_variables import controller_settings, kafka_variables
from quorate.cli.container.variables import plain_value
from quorate.cli.terminal.output import warn
from quorate.ensemble.config.assumed_id import ASSUMED_IDS, write_assumed_id
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import failing_storage
from quorate.metadata.path_checks import exists, is_dir
from quorate.metadata.system import mount_point
from quorate.procedures.mixed_quorum.jmx_agent import container_advice
from quorate.raft.log.layout import META_PROPERTIES
from quorate.server.config import files, jaas_file
from quorate.server.config.settings import InvalidSettings, RawSettings, Text

CONTROLLER_FILE: Final = "etc/quorate/controller.toml"
MEMBER_FILE: Final = "etc/quorate/zoo.cfg"
_KAFKA_FILE: Final = "mnt/shared/config/server.properties"
_SWAP_COMMANDS: Final = frozenset({"check-controller", "take-over", "start", "hand-back"})
"""Only these get a successor's directory while Kafka can start. A format or restore there would add a second voter."""
_CONTROLLER_START: Final = ["controller", "start"]
_MEMBER_START: Final = ["zookeeper", "start"]
_STORAGE_FORMAT: Final = ["storage", "format"]
_STORAGE_INFO: Final = ["storage", "info"]
_LOOPBACK_WARNING: Final = (
    "this server listens only on the container's loopback address, which a published port does not reach. "
    "To accept other clients, add --listen 0.0.0.0:2181"
)


def prepare_command(arguments: Sequence[str], root: Path = Path("/")) -> list[str]:
    """Returns the command line to run, after providing the configuration that it names.

    Raises:
        InvalidSettings, Refused: the variables or the volumes do not allow a safe start.
    """
    enable_search(root)
    krb5_conf = jaas_file.jvm_properties(os.environ).get(jaas_file.KRB5_PROPERTY)
    if krb5_conf and _describes_controller(root):
        os.environ.setdefault("KRB5_CONFIG", krb5_conf)
    args = list(arguments)
    controller_file, member_file = root / CONTROLLER_FILE, root / MEMBER_FILE
    if "--help" in args or "-h" in args:
        return args
    if args == [*_CONTROLLER_START, str(controller_file)] and not os.path.lexists(controller_file):
        args = _default_command(root)
    if _is_member_start_without_a_source(args):
        return [*args, str(_configure_member(root))]
    if args == _CONTROLLER_START:
        args = [*args, str(controller_file)]
    if str(controller_file) in args and not os.path.lexists(controller_file) and _describes_controller(root):
        settings = _configure_controller(root, args)
        if args[:2] == _STORAGE_FORMAT and "controller.quorum.voters" in settings.texts:
            args.insert(
                2, "--no-initial-controllers"
            )  # only a successor keeps that key, and its quorum exists
    elif str(member_file) in args and not os.path.lexists(member_file) and _describes_member(root):
        args[args.index(str(member_file))] = str(_configure_member(root))
        if args[:2] not in (_MEMBER_START, _STORAGE_INFO):
            write_assumed_id()
    elif args[:2] == _STORAGE_INFO and (mounted := _mounted_zoo_cfg(root)) and str(mounted) in args:
        _configure_member(root)
    elif args[:2] == _MEMBER_START and any(arg.startswith(("--directory", "-d")) for arg in args):
        zookeeper.check_standalone(os.environ)
        if not any(arg.startswith("--listen") for arg in args):
            warn(
                [_LOOPBACK_WARNING]
            )  # the address is not widened automatically, because this server has no authentication
    return args


def _is_member_start_without_a_source(args: Sequence[str]) -> bool:
    """Tells whether `zookeeper start` has only the options that go with a zoo.cfg, but no such file."""
    options = iter(args[2:])
    for option in options:
        if option in ("--log-format", "-D"):
            if next(options, None) is None:
                return False
        elif not option.startswith(("--log-format=", "-D", "--json", "--debug", "--stop-at-eof")):
            return False
    return args[:2] == _MEMBER_START


def _default_command(root: Path) -> list[str]:
    is_controller, is_member = _describes_controller(root), _describes_member(root)
    if is_controller and is_member:
        raise Refused(
            "This container has the settings of both a controller and a ZooKeeper member.",
            remedy="give it the command `controller start` or `zookeeper start`",
        )
    if not is_controller and not is_member:
        raise Refused(
            "This container has no configuration.",
            why=f"{root / CONTROLLER_FILE} does not exist, and no KAFKA_* or ZOO_* variable is set",
            remedy="mount that file, or set the variables in docs/containers.md.\n"
            "The command `zookeeper start` runs a standalone ZooKeeper server without any settings",
        )
    return _CONTROLLER_START if is_controller else _MEMBER_START


def _describes_controller(root: Path) -> bool:
    return bool(kafka_variables(os.environ)) or os.path.lexists(root / _KAFKA_FILE)


def _describes_member(root: Path) -> bool:
    return bool(zookeeper.zookeeper_variables(os.environ)) or _mounted_zoo_cfg(root) is not None


def _configure_controller(root: Path, args: Sequence[str]) -> RawSettings:
    kafka_file = root / _KAFKA_FILE
    official = default_kafka_directory(root)
    if _SWAP_COMMANDS.isdisjoint(args) and not is_taken_over(official):
        # An operator may format a new directory beside Kafka's data, for `quorum replace-controller`.
        official = root / "var/lib/kafka/data"
    settings = controller_settings(
        os.environ,
        mounted=files.read_properties(kafka_file) if os.path.lexists(kafka_file) else {},
        default_directory=str(_data_directory(root / CONTROLLER_DIRECTORY, official)),
        read_secret=lambda path: files.read_text(root / path.lstrip("/")),
        has_file=lambda path: os.path.lexists(root / path.lstrip("/")),
        successor_directory=lambda directory, node_id: _successor_directory(directory, node_id, args),
        would_format=lambda directory: (
            args[:2] in (_CONTROLLER_START, _STORAGE_INFO)
            and not os.path.lexists(Path(directory, META_PROPERTIES))
        ),
    )
    files.substitute(root / CONTROLLER_FILE, settings)
    if not _SWAP_COMMANDS.isdisjoint(args):
        warn(container_advice(os.environ, settings.texts))
    return settings


def _successor_directory(configured: str, node_id: str, args: Sequence[str]) -> str | None:
    """Returns the data directory of a controller that continues a Kafka voter, or None for any other.

    With unchanged variables, the configured directory is Kafka's. Only a subdirectory is sure to be on its volume.
    """
    if has_kafka_data(Path(configured)):
        successor = os.path.join(configured, f"quorate-{node_id}")
        has_moved = is_taken_over(Path(configured)) and os.path.isdir(successor)
        return configured if _SWAP_COMMANDS.isdisjoint(args) and not has_moved else successor
    if is_static_voter(Path(configured)) or "take-over" in args or "check-controller" in args:
        return configured
    return None


def _mounted_zoo_cfg(root: Path) -> Path | None:
    official = Path(plain_value(os.environ, "ZOO_CONF_DIR") or root / "conf") / "zoo.cfg"
    return next((path for path in (root / MEMBER_FILE, official) if os.path.lexists(path)), None)


def _configure_member(root: Path) -> Path:
    """Returns the path of the zoo.cfg. As in the official image, a mounted one replaces all variables but ZOO_MY_ID."""
    path = _mounted_zoo_cfg(root)
    if path is None:
        directories = {"dataDir": str(_data_directory(root / MEMBER_DIRECTORY, root / "data"))}
        if _is_in_use(root / "datalog"):
            directories["dataLogDir"] = str(root / "datalog")
        path, used = root / MEMBER_FILE, zookeeper.TRANSLATED
        files.substitute(path, zookeeper.member_settings(os.environ, directories))
    else:
        used = frozenset({zookeeper.MY_ID})
        if problems := list(zookeeper.unsupported_variables(os.environ)):
            raise InvalidSettings(problems)
    _choose_member_id(dict(files.read_properties(path)))
    for name in used:  # a member warns of each such variable that it still sees
        os.environ.pop(name, None)
    return path


def _choose_member_id(texts: dict[str, Text]) -> None:
    if "dataDir" not in texts or not texts["dataDir"].value.strip():
        return  # the member reports that
    path = Path(texts["dataDir"].cleaned.strip()) / "myid"
    with failing_storage("Reading the file myid", path.parent):
        stored = files.read_text(path) if exists(path) else ""  # a crash may have left it empty
    member_id = zookeeper.id_to_store(os.environ, texts, stored or None)
    if member_id is not None:
        ASSUMED_IDS[path] = str(member_id)


def _data_directory(own: Path, official: Path) -> Path:
    """Chooses the data directory: a volume at the official image's path, unless this image's own path is in use."""
    return official if _is_in_use(official) and not _is_in_use(own) else own


def _is_in_use(directory: Path) -> bool:
    """Tells whether a directory is a mount point or has files."""
    with failing_storage("Reading the directory", directory):
        return is_dir(directory) and (mount_point(directory) == directory or any(directory.iterdir()))
