"""Runs the checks of a node's start for `storage info`. They need no port and no lock, and change no file (shell)."""

import contextlib
import pathlib
import sys

from quorate.broker.main import check_broker_start
from quorate.cli.container.earlier_data import check_controller_volumes, check_member_volumes
from quorate.cli.terminal.node_files import load_either, load_in_zookeeper_mode
from quorate.cli.terminal.output import warn
from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.static_voters import has_static_voters
from quorate.controller.start_check import require_start
from quorate.metadata.explained import ExplainedError
from quorate.metadata.files import RealFiles
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.identity import check_identity, read_meta
from quorate.raft.log.quorum_state_file import QuorumStateFile, check_against_log
from quorate.server.config.settings import RawSettings
from quorate.server.service_manager import check_writable
from quorate.zookeeper_mode.settings import is_zookeeper_mode
lazy from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
lazy from quorate.ensemble.main import check_member_directory
lazy from quorate.zookeeper_mode.node import check_zookeeper_start


def start_refusal(
    path: pathlib.Path, raw: RawSettings, info: DirectoryInfo | None, *, is_empty: bool = False
) -> ExplainedError | None:
    """Returns the error with which the node would refuse to start. `info` describes its directory."""
    try:
        with contextlib.redirect_stdout(sys.stderr):  # the node's log lines are not a part of the result
            _check(path, raw, info, is_empty=is_empty)
    except ExplainedError as error:
        return error
    return None


def is_zoo_cfg(raw: RawSettings) -> bool:
    return "dataDir" in raw.texts or raw.file.endswith("zoo.cfg")


def _check_member(zoo_cfg: pathlib.Path, info: DirectoryInfo | None) -> None:
    config, warnings = read_zoo_cfg(zoo_cfg)
    warn(warnings)
    check_member_volumes(config.directory, config.data_dir, config.member_id, warn)
    check_member_directory(config, None if info is None else info.voters)


def _check(path: pathlib.Path, raw: RawSettings, info: DirectoryInfo | None, *, is_empty: bool) -> None:
    if is_zoo_cfg(raw):
        _check_member(path, info)
        return
    if is_zookeeper_mode(raw):
        check_zookeeper_start(load_in_zookeeper_mode(raw))
        return
    node = load_either(raw)
    if isinstance(node, ControllerConfig):
        check_controller_volumes(node, warn)
        require_start(node)
    else:
        check_broker_start(node)
    directory = node.metadata_log_dir
    if is_empty and (node.bootstrap_voters if isinstance(node, ControllerConfig) else node.auto_format):
        check_writable(directory)
    elif is_empty:
        read_meta(RealFiles(), directory)  # raises NotFormatted
    elif info is not None:
        check_identity(info.meta, directory, node_id=node.node_id, cluster_id=node.cluster_id)
        if isinstance(node, ControllerConfig):
            check_against_log(QuorumStateFile(RealFiles(), directory).read(), info.log.end.epoch, directory)
            has_static_voters(node, info.meta, directory, is_dynamic=info.kraft_version > 0)
