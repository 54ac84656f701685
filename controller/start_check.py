"""Checks every condition of a controller's start that needs neither its ports nor its log (shell).

The start, `storage info` and `quorum check-controller` all call `check_start`, so that the commands cannot approve a
controller that then fails.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

import attrs
import structlog

from quorate.controller.audit.file import check_audit_path
from quorate.controller.config import JMX_RULES_KEY, ControllerConfig
from quorate.controller.handlers.policy_checks import Policies
from quorate.controller.migration_interface import Migration, load_migration
from quorate.controller.mixed.scram_restriction import check_voter_authentication
from quorate.controller.policy_loading import load_policies
from quorate.metadata.files import RealFiles, failing_storage
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import refuse_retired
from quorate.raft.log.layout import LOCK, RESERVE
from quorate.raft.log.segments import LogConfig
from quorate.server.access.hook import AuthorizerHook
from quorate.server.authorizer_loading import load_custom_authorizer
from quorate.server.node_certificates import NodeCertificates
from quorate.server.service_manager import check_writable
lazy from quorate.controller.jmx.rule_file import read_rule_file

if TYPE_CHECKING:
    from quorate.controller.jmx.rule_file import RuleFile

_MIB: Final = 2**20

_log = structlog.get_logger("controller")


@attrs.frozen(kw_only=True)
class StartCheck:
    """The result of `check_start`: the loaded plugins and credentials, and the problems with local paths.

    The problems are returned and not raised, because a command may run as another user than the controller.
    """

    policies: Policies
    authorizer: AuthorizerHook | None
    migration: Migration | None
    certificates: NodeCertificates
    jmx_rules: RuleFile | None
    warnings: list[str]
    audit_error: StorageRefused | None
    directory_error: StorageFailed | None
    """Why this user cannot write or create the metadata directory."""
    free_bytes: int
    needed_bytes: int
    """The free space that the controller needs: its free-space floor, plus what a new log allocates at once."""

    def shortage(self, added_bytes: int = 0) -> str | None:
        """Returns a message if writing `added_bytes` would leave too little space for the controller, or else None."""
        needed = self.needed_bytes + added_bytes
        if self.free_bytes >= needed:
            return None
        return (
            f"it needs {-(-needed // _MIB)} MiB to stay above quorate.free.space.floor.bytes, "
            f"and {self.free_bytes // _MIB} MiB are free"
        )


def require_start(config: ControllerConfig) -> StartCheck:
    """Runs `check_start` for a controller that is starting, logs the warnings, and raises what prevents the start.

    Two problems do not stop it here. A missing metadata directory is reported later, with a more helpful message. A
    shortage of disk space is only logged, because the controller can still vote.
    """
    start = check_start(config)
    if start.audit_error is not None:
        raise start.audit_error
    if start.directory_error is not None and os.path.isdir(config.metadata_log_dir):
        raise start.directory_error
    for warning in start.warnings:
        _log.warning(warning, node=config.node_id)
    if start.directory_error is None and (shortage := start.shortage()):
        _log.warning(f"the metadata disk is short of space: {shortage}", node=config.node_id)
    # Check this before binding the ports, because the voter that replaced this directory may be using them.
    refuse_retired(config.metadata_log_dir)
    return start


def check_start(config: ControllerConfig) -> StartCheck:
    """Loads the plugins and credentials, and checks the audit log and the metadata directory. It changes no file.

    Raises:
        InvalidSettings, TlsConfigError: the controller cannot start on any host.
    """
    policies = load_policies(config)
    authorizer = load_custom_authorizer(config)
    migration = load_migration(config)
    if migration is not None:
        policies = attrs.evolve(policies, dual_write=migration.check_dual_write)
    certificates = NodeCertificates(config, zookeeper=None if migration is None else migration.tls)
    jmx_rules, warnings = _load_jmx_rules(config)
    if config.auto_join:
        check_voter_authentication(config)
    directory, log, problem, free_bytes = config.metadata_log_dir.absolute(), LogConfig(), None, 0
    existing = next(path for path in (directory, *directory.parents) if os.path.lexists(path))
    try:
        check_writable(directory)
        with failing_storage("Measuring the free space", existing):
            free_bytes = RealFiles().free_bytes(existing)
    except StorageFailed as error:
        problem = error
    # A directory whose lock file is a folder has been retired, and its log does not count.
    has_log = os.path.exists(directory / RESERVE) and not os.path.isdir(directory / LOCK)
    return StartCheck(
        policies=policies,
        authorizer=authorizer,
        migration=migration,
        certificates=certificates,
        jmx_rules=jmx_rules,
        warnings=warnings,
        audit_error=_audit_error(config.audit_log_file, directory),
        directory_error=problem,
        free_bytes=free_bytes,
        needed_bytes=config.free_space_floor_bytes
        + (0 if has_log else log.preallocate_bytes + log.reserve_bytes),
    )


def _load_jmx_rules(config: ControllerConfig) -> tuple[RuleFile | None, list[str]]:
    if config.jmx_rule_file is None:
        return None, []
    rules = read_rule_file(config.jmx_rule_file)
    if config.metrics_listener is None:
        return None, [*rules.warnings, f"{JMX_RULES_KEY} has no effect without quorate.metrics.listener"]
    if rules.is_protected:
        unprotected = f"{config.jmx_rule_file}: httpServer is ignored: /metrics has neither TLS nor passwords"
        return rules, [*rules.warnings, unprotected]
    return rules, rules.warnings


def _audit_error(path: Path | None, directory: Path) -> StorageRefused | None:
    if (
        path is not None
        and directory.is_relative_to(path.absolute().parent)
        and not os.path.isdir(path.parent)
    ):
        return None  # that folder is created with the metadata directory
    try:
        check_audit_path(path)
    except StorageRefused as error:
        return error
    return None
